package quorum

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/hashicorp/consul/api"

	muster "github.com/muster-sd/muster/api/client"
)

// AwaitStop waits until it is safe to stop the named server, or any server if name is empty.
func AwaitStop(log io.Writer, client *api.Client, name string, timeout time.Duration) error {
	return Await(log, timeout, func(ctx context.Context) error {
		// The leader's health report may be from before the previous server was stopped. Require
		// healthy reports for settleTime, so that the last one is certainly newer.
		for began := time.Now(); ; time.Sleep(pollInterval) {
			settled := time.Since(began) >= settleTime
			// checkLinks can take seconds. Run it before the last health report is read, so that
			// the report is still current on return.
			if settled {
				if err := checkLinks(ctx, log, client, name); err != nil {
					return err
				}
			}
			servers, err := Read(ctx, client)
			if err == nil {
				err = servers.CheckStop(name)
			}
			if err != nil || settled {
				return err
			}
		}
	})
}

// checkLinks returns an error if servers other than the named one cannot reach each other. Such
// servers look healthy to the leader, but could not elect a new leader if it stopped.
func checkLinks(ctx context.Context, log io.Writer, client *api.Client, name string) error {
	var diagnosis muster.Diagnosis
	_, err := client.Raw().Query("/v1/operator/doctor", &diagnosis, (&api.QueryOptions{}).WithContext(ctx))
	if status, _ := errors.AsType[api.StatusError](err); err != nil && status.Code != http.StatusNotFound { // Consul lacks this endpoint
		return fmt.Errorf("cannot examine the links between the servers: %w", err)
	}
	for _, f := range diagnosis.Findings {
		isLinkOfOtherNode := f.Check == "network" && (name == "" || f.Node != name)
		// Treat an error about the quorum like a broken link, because an agent that reports such an
		// error may not have tested any link between servers.
		if f.Severity == "error" && (f.Check == "quorum" || isLinkOfOtherNode) {
			return errors.New(f.Summary)
		}
	}
	for _, u := range diagnosis.Unchecked {
		if u.Check == "all" || u.Check == "agent" {
			fmt.Fprintf(log, "Note: some links between servers may not have been tested: %q\n", u.Reason)
		}
	}
	return nil
}

// Await calls check until it succeeds, fails with status 403, or timeout has passed, and returns
// the last result. It logs each new error as the reason for waiting. The last attempt may extend
// beyond the timeout.
func Await(log io.Writer, timeout time.Duration, check func(context.Context) error) error {
	var logged string
	for deadline := time.Now().Add(timeout); ; time.Sleep(pollInterval) {
		ctx, cancel := context.WithTimeout(context.Background(), attemptTimeout)
		err := check(ctx)
		cancel()
		switch status, _ := errors.AsType[api.StatusError](err); {
		case err == nil, status.Code == http.StatusForbidden, !time.Now().Before(deadline):
			return err
		case err.Error() != logged:
			logged = err.Error()
			fmt.Fprintln(log, "Waiting:", logged)
		}
	}
}
