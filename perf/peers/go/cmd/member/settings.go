package main

import (
	"encoding/json"
	"fmt"
	"os"
	"reflect"
	"time"

	"go.etcd.io/etcd/client/pkg/v3/transport"
	"go.etcd.io/etcd/client/pkg/v3/types"
	"go.etcd.io/etcd/server/v3/embed"
)

// printSettings prints a line of JSON for each configuration file: its values, or why etcd refuses it.
// etcd exits at an invalid URL, so the lines may end early.
func printSettings(files []string) {
	for _, file := range files {
		if err := json.NewEncoder(os.Stdout).Encode(readSettings(file)); err != nil {
			panic(err)
		}
	}
}

func readSettings(file string) (values map[string]any) {
	// An unknown log level makes etcd panic.
	defer func() {
		if why := recover(); why != nil {
			values = map[string]any{"error": fmt.Sprint(why)}
		}
	}()
	config, err := embed.ConfigFromFile(file)
	if err != nil {
		panic(err)
	}
	values = map[string]any{
		"advertise-client-urls":       types.URLs(config.AdvertiseClientUrls).StringSlice(),
		"initial-advertise-peer-urls": types.URLs(config.AdvertisePeerUrls).StringSlice(),
	}
	for prefix, tls := range map[string]*transport.TLSInfo{"": &config.ClientTLSInfo, "peer-": &config.PeerTLSInfo} {
		values[prefix+"trusted-ca-file"] = tls.TrustedCAFile
		values[prefix+"client-cert-auth"] = tls.ClientCertAuth
	}
	fields := reflect.ValueOf(config).Elem()
	for i := range fields.NumField() {
		key := fields.Type().Field(i).Tag.Get("json")
		if key == "" {
			continue
		}
		switch value := fields.Field(i).Interface().(type) {
		case string, bool, []string, int, int64, uint, uint32, uint64, time.Duration:
			values[key] = value
		}
	}
	return values
}
