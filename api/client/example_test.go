package client_test

import (
	"context"
	"errors"
	"fmt"
	"log"
	"net/http"
	"time"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/api/client"
)

// This example starts a canary, unless that would cancel another rule.
func ExampleClient_PreviewTraffic() {
	ctx := context.Background()
	c, err := client.New(nil)
	if err != nil {
		log.Fatal(err)
	}
	preview, err := c.PreviewTraffic(ctx, "web", client.TrafficEdit{Set: []client.WeightRule{{Tag: "canary", Percent: 5}}})
	if err != nil {
		log.Fatal(err)
	}
	if len(preview.Warnings) > 0 {
		log.Fatal(preview.Warnings)
	}
	if err := c.SetTrafficPolicy(ctx, preview.Policy); err != nil {
		log.Fatal(err)
	}
	shares, err := c.Shares(ctx, "web")
	if err != nil {
		log.Fatal(err)
	}
	for _, s := range shares.Instances {
		fmt.Printf("%s: %.0f%%\n", s.ServiceID, 100*s.Share)
	}
	// Output:
	// web-1: 95%
	// web-2: 5%
}

// The URL has no port, so each request goes to the registered port of an instance.
func ExampleBalancer_Transport() {
	c, err := client.New(nil)
	if err != nil {
		log.Fatal(err)
	}
	b := c.Balancer(client.BalancerOptions{})
	defer b.Close()
	services := &http.Client{Transport: b.Transport(nil), Timeout: 10 * time.Second}
	response, err := services.Get("http://db.service.consul/orders")
	if errors.Is(err, client.ErrNoInstances) {
		fmt.Println("db is down")
		return
	}
	if err != nil {
		log.Fatal(err)
	}
	defer response.Body.Close()
	fmt.Println(response.Status)
	// Output: db is down
}

func ExampleClient_Why() {
	c, err := client.New(nil)
	if err != nil {
		log.Fatal(err)
	}
	why, err := c.Stale().Why(context.Background(), "db")
	if err != nil {
		log.Fatal(err)
	}
	for _, in := range why.Instances {
		fmt.Println(in.ServiceID, "fails", in.Passing.Checks)
	}
	// Output: db-1 fails [disk]
}

func ExampleClient_Doctor() {
	c, err := client.New(nil)
	if err != nil {
		log.Fatal(err)
	}
	diagnosis, err := c.Doctor(context.Background())
	if err != nil {
		log.Fatal(err)
	}
	for _, f := range diagnosis.Findings {
		if f.Check == "service" {
			fmt.Println(f.Severity, f.Service)
		}
	}
	// Output: error db
}

func ExampleClient_Acquire() {
	ctx := context.Background()
	c, err := client.New(nil)
	if err != nil {
		log.Fatal(err)
	}
	// A longer task must renew its session, for example with RenewPeriodic.
	session, _, err := c.Consul().Session().CreateNoChecks(&api.SessionEntry{TTL: "60s"}, new(api.WriteOptions).WithContext(ctx))
	if err != nil {
		log.Fatal(err)
	}
	lock, err := c.Acquire(ctx, "jobs/lock", session, nil)
	if err != nil {
		log.Fatal(err)
	}
	fmt.Println(c.PutFenced(ctx, lock, "jobs/done", []byte("41")))
	if err := c.Release(ctx, lock); err != nil {
		log.Fatal(err)
	}
	fmt.Println(c.PutFenced(ctx, lock, "jobs/done", []byte("42")))
	// Output:
	// <nil>
	// the lock is no longer held with this fencing token
}
