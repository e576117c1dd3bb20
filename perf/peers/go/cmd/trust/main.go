// trust says whether etcd's listener or dialer accepts a chain of certificates. Each line of JSON is one handshake.
package main

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/hex"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"net"
	"os"

	"go.etcd.io/etcd/client/pkg/v3/transport"
)

type question struct {
	// Role is that of the chain's owner: "client", "peer", or "server" if etcd dials it.
	Role string `json:"role"`
	// Chain and ChainKey are DER in hex.
	Chain    []string `json:"chain"`
	ChainKey string   `json:"chain_key"`
	// Host is the name by which etcd dials a server.
	Host  string `json:"host"`
	TLS12 bool   `json:"tls12"`
	// The rest are etcd's settings.
	Cert         string   `json:"cert"`
	Key          string   `json:"key"`
	CA           string   `json:"ca"`
	CRL          string   `json:"crl"`
	AllowedNames []string `json:"allowed_names"`
	AllowedHosts []string `json:"allowed_hosts"`
}

type verdict struct {
	// Name is the common name of a certificate that etcd has accepted.
	Name    *string `json:"name,omitempty"`
	Refused string  `json:"refused,omitempty"`
	// Unreadable says that the verdict is for the CA file without some entries. With those, etcd does not start.
	Unreadable bool `json:"unreadable"`
}

func main() {
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for {
		var q question
		if err := in.Decode(&q); err == io.EOF {
			return
		} else {
			must(err)
		}
		must(out.Encode(judge(&q)))
	}
}

func must(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, "trust:", err)
		os.Exit(1)
	}
}

func judge(q *question) verdict {
	ca, unreadable := readableEntries(q.CA)
	info := transport.TLSInfo{CertFile: q.Cert, KeyFile: q.Key, TrustedCAFile: ca,
		CRLFile: q.CRL, ClientCertAuth: true, AllowedCNs: q.AllowedNames, AllowedHostnames: q.AllowedHosts,
		SkipClientSANVerify: q.Role == "client"}
	handshake := accept
	if q.Role == "server" {
		info.ServerName, handshake = q.Host, dial
	}
	conn, err := handshake(info, owner(q))
	if err != nil {
		return verdict{Refused: err.Error()}
	}
	defer conn.Close()
	return verdict{Name: &conn.ConnectionState().PeerCertificates[0].Subject.CommonName, Unreadable: unreadable}
}

// readableEntries copies a CA file without the entries that Go cannot parse.
func readableEntries(path string) (copied string, unreadable bool) {
	rest, err := os.ReadFile(path)
	must(err)
	var kept []byte
	for block, rest := pem.Decode(rest); block != nil; block, rest = pem.Decode(rest) {
		if _, err := x509.ParseCertificate(block.Bytes); err == nil {
			kept = append(kept, pem.EncodeToMemory(block)...)
		} else {
			unreadable = true
		}
	}
	must(os.WriteFile(path+".readable", kept, 0o600))
	return path + ".readable", unreadable
}

// owner returns the settings of the other side. It sends its chain as it is, and checks nothing.
func owner(q *question) *tls.Config {
	var chain tls.Certificate
	for _, text := range q.Chain {
		der, err := hex.DecodeString(text)
		must(err)
		chain.Certificate = append(chain.Certificate, der)
	}
	der, err := hex.DecodeString(q.ChainKey)
	must(err)
	chain.PrivateKey, err = x509.ParsePKCS8PrivateKey(der)
	must(err)
	config := &tls.Config{
		InsecureSkipVerify:   true,
		GetCertificate:       func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &chain, nil },
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &chain, nil },
	}
	if q.TLS12 {
		config.MaxVersion = tls.VersionTLS12
	}
	return config
}

func accept(info transport.TLSInfo, owner *tls.Config) (*tls.Conn, error) {
	refused, accepted := make(chan error, 1), make(chan net.Conn, 1)
	info.HandshakeFailure = func(_ *tls.Conn, err error) { refused <- err }
	listener, err := transport.NewListener("127.0.0.1:0", "https", &info)
	must(err)
	defer listener.Close()
	go func() {
		conn, _ := listener.Accept()
		accepted <- conn
	}()
	socket, err := net.Dial("tcp", listener.Addr().String())
	must(err)
	defer socket.Close()
	go io.Copy(io.Discard, tls.Client(socket, owner))
	select {
	case conn := <-accepted:
		return conn.(*tls.Conn), nil
	case err := <-refused:
		return nil, err
	}
}

func dial(info transport.TLSInfo, owner *tls.Config) (*tls.Conn, error) {
	config, err := info.ClientConfig()
	must(err)
	listener, err := tls.Listen("tcp", "127.0.0.1:0", owner)
	must(err)
	defer listener.Close()
	go func() {
		if conn, err := listener.Accept(); err == nil {
			io.Copy(io.Discard, conn)
			conn.Close()
		}
	}()
	return tls.Dial("tcp", listener.Addr().String(), config)
}
