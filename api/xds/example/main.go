// Command example is a gRPC server and client for trying Muster's xDS server. The client needs only
// the xds import and a bootstrap file; nothing in it is specific to Muster.
//
//	example serve ADDRESS...     serves the gRPC health service on each address
//	example call TARGET COUNT    makes COUNT calls and prints how many each address served
//
// A COUNT of "-" reads counts from standard input, and makes all calls on one channel.
package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"
	_ "google.golang.org/grpc/xds" // resolves xds:/// targets
)

func main() {
	log.SetFlags(0)
	err := errors.New("usage: example serve ADDRESS... | example call TARGET COUNT")
	switch args := os.Args[1:]; {
	case len(args) > 1 && args[0] == "serve":
		err = serve(args[1:])
	case len(args) == 3 && args[0] == "call" && args[2] == "-":
		err = call(args[1], os.Stdin)
	case len(args) == 3 && args[0] == "call":
		err = call(args[1], strings.NewReader(args[2]))
	}
	if err != nil {
		log.Fatal(err)
	}
}

func serve(addresses []string) error {
	server := grpc.NewServer()
	healthpb.RegisterHealthServer(server, health.NewServer())
	failed := make(chan error, len(addresses))
	for _, address := range addresses {
		l, err := net.Listen("tcp", address)
		if err != nil {
			return err
		}
		go func() { failed <- server.Serve(l) }()
	}
	return <-failed
}

func call(target string, counts io.Reader) error {
	conn, err := grpc.NewClient(target, grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		return err
	}
	defer conn.Close()
	client := healthpb.NewHealthClient(conn)
	for lines := bufio.NewScanner(counts); lines.Scan(); {
		count, err := strconv.Atoi(lines.Text())
		if err != nil {
			return fmt.Errorf("invalid count %q", lines.Text())
		}
		served := map[string]int{}
		for range count {
			var server peer.Peer
			ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
			_, err := client.Check(ctx, &healthpb.HealthCheckRequest{}, grpc.Peer(&server))
			cancel()
			if err != nil {
				return err
			}
			served[server.Addr.String()]++
		}
		var parts []string
		for _, address := range slices.Sorted(maps.Keys(served)) {
			parts = append(parts, fmt.Sprintf("%s=%d", address, served[address]))
		}
		fmt.Println(strings.Join(parts, " "))
	}
	return nil
}
