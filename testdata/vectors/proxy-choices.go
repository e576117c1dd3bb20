// Writes proxy-choices.jsonl: the proxy that Go chooses for seeded random variables and URLs.
//
//	go run proxy-choices.go [CASES] >proxy-choices.jsonl
//
// Go reads the variables once, so each case runs in a process of its own.
package main

import (
	"encoding/json"
	"math/rand"
	"net/http"
	"os"
	"os/exec"
	"strconv"
	"strings"
)

var random = rand.New(rand.NewSource(1))

var hosts = strings.Fields(`a.test b.a.test ba.test B.A.Test a.test. test localhost LOCALHOST a.localhost
	127.0.0.1 127.9.0.1 0.0.0.0 10.1.2.3 10.1.2.130 10.2.0.1 010.1.2.3 [::1] [::] [fd00::1] [FD00:0::1] [fd00:1::1]
	[::ffff:10.1.2.3] [::ffff:127.0.0.1]`)

func pick(words string) string {
	all := strings.Split(words, "|")
	return all[random.Intn(len(all))]
}

func proxy() string {
	return pick("|||http://|http://|HTTP://|socks5://|socks5h://") + pick("||||u@|u:p@|u:@|u:p%40%3a@|u:p:q@|u@v:p@") +
		pick("p|q.test|10.0.0.9|[fd00::9]") + pick("|:3128|:3128|:") + pick("|||/|/x?y")
}

func exception(host string) string {
	bare := strings.Trim(host, "[]")
	switch random.Intn(8) {
	case 0:
		return pick("*||.|*.|:2380|*:2380|a b|[|::/0|0.0.0.0/0|.2.3|test|.test|*test|http://a.test")
	case 1, 2:
		return pick(bare+"|10.1.2.0|fd00::|::ffff:10.1.2.0") + "/" + pick("0|8|08|+8|16|25|32|33|64|95|96|120|128|129|")
	default:
		return pick("|||| |.|*.|*") + pick(host+"|"+bare+"|a.test") + pick("|||| |:|:2380|:2380|:80|:02380")
	}
}

// Prints the proxy for each URL, with its user and its password.
func choose(urls []string) {
	chosen := map[string]string{}
	for _, url := range urls {
		request, _ := http.NewRequest("GET", url, nil)
		chosen[url] = ""
		if proxy, _ := http.ProxyFromEnvironment(request); proxy != nil {
			scheme, host := strings.TrimSuffix(proxy.Scheme, "h"), strings.TrimSuffix(proxy.Host, ":")
			if proxy.Port() == "" {
				host += map[string]string{"http": ":80", "socks5": ":1080"}[scheme]
			}
			password, _ := proxy.User.Password()
			chosen[url] = strings.TrimSpace(scheme + "://" + host + " " + proxy.User.Username() + " " + password)
		}
	}
	json.NewEncoder(os.Stdout).Encode(chosen)
}

func main() {
	cases := 250
	if len(os.Args) > 2 {
		choose(os.Args[1:])
		return
	} else if len(os.Args) == 2 {
		cases, _ = strconv.Atoi(os.Args[1])
	}
	for range cases {
		var urls, exceptions []string
		for range 5 {
			host := hosts[random.Intn(len(hosts))]
			urls = append(urls, pick("http|https")+"://"+host+pick(":2380|:2380|:80"))
			if random.Intn(3) > 0 {
				exceptions = append(exceptions, exception(host))
			}
		}
		env := map[string]string{}
		for _, name := range []string{"HTTP_PROXY", "HTTPS_PROXY"} {
			env[pick(name+"|"+strings.ToLower(name))] = pick("|other")
			env[pick(name+"|"+strings.ToLower(name))] = proxy()
		}
		env[pick("NO_PROXY|no_proxy")] = pick("|||*")
		env[pick("NO_PROXY|no_proxy")] = strings.Join(exceptions, ",")
		if random.Intn(30) == 0 {
			env["REQUEST_METHOD"] = "GET"
		}
		command := exec.Command(os.Args[0], urls...)
		for name, value := range env {
			command.Env = append(command.Env, name+"="+value)
		}
		chosen, err := command.Output()
		if err != nil {
			panic(err)
		}
		json.NewEncoder(os.Stdout).Encode(map[string]any{"env": env, "proxies": json.RawMessage(chosen)})
	}
}
