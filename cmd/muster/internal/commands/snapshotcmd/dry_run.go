package snapshotcmd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/agent/state"
	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// preview implements -dry-run: it has the leader verify the snapshot, and prints the summary that a
// real restore would print.
func (r *restoreRunner) preview(streams cli.Streams, config *api.Config, path string, meta state.SnapshotFileMeta, archive io.Reader) error {
	client, err := api.NewClient(config)
	if err != nil {
		return r.connection.AddressError(err)
	}
	ctx, cancel := context.WithTimeout(context.Background(), restoreTimeout)
	defer cancel()
	if err = r.connection.Ping(ctx, client); err == nil {
		body := newUpload(archive, "the leader is verifying it")
		end := streams.Progress(body.status)
		err = r.requestDryRun(ctx, config, body)
		end()
	}
	if err != nil {
		return fmt.Errorf("the dry run of %s failed, and nothing was changed: %w", path, err)
	}
	if foreign := otherClusterWarning(ctx, client, meta, string(r.connection.Datacenter), "would be"); foreign != "" {
		fmt.Fprintf(streams.Err, "Warning: %s\n", foreign)
	}
	fmt.Fprintln(streams.Out, "Dry run: the snapshot can be restored. Nothing was changed.")
	r.transport.printReport(streams.Out)
	return nil
}

// requestDryRun uploads the snapshot and stores the report of what a restore would do. It uses a
// separate route instead of a parameter of the restore route, so that no agent can mistake the
// request for a real restore.
func (r *restoreRunner) requestDryRun(ctx context.Context, config *api.Config, archive io.Reader) error {
	query := url.Values{}
	r.transport.addOptions(query)
	response, err := r.connection.Send(ctx, config, cli.Request{Method: http.MethodPut, Path: "/v1/snapshot/dry-run", Query: query, Body: archive})
	if err != nil {
		return err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxReportBytes))
	switch {
	case response.StatusCode == http.StatusNotFound:
		return errors.New("-dry-run requires an agent that runs Muster")
	case response.StatusCode != http.StatusOK:
		return cli.StatusError(response.StatusCode, bytes.NewReader(body))
	case err != nil:
		return err
	}
	return json.Unmarshal(body, &r.transport.report)
}
