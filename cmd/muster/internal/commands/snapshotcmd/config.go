package snapshotcmd

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
	"github.com/muster-sd/muster/internal/text/charset"
	"github.com/muster-sd/muster/internal/text/jsonfault"
)

// snapshotConfig is the snapshot agent's configuration file. Omitted settings are nil.
type snapshotConfig struct {
	Agent struct {
		Address    *string `json:"http_addr"`
		Token      *string `json:"token"`
		Datacenter *string `json:"datacenter"`
		Snapshot   struct {
			Interval *string `json:"interval"`
			Retain   *int    `json:"retain"`
			Stale    *bool   `json:"stale"`
		} `json:"snapshot"`
		LocalStorage struct {
			Path *string `json:"path"`
		} `json:"local_storage"`
	} `json:"snapshot_agent"`
}

// readSnapshotConfig reads a configuration file. It rejects unknown keys, which are probably
// typos.
func readSnapshotConfig(path string) (*snapshotConfig, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	text, err := cli.ReadLimited(charset.NewReader(file), maxSnapshotConfig)
	if err != nil {
		return nil, err
	}
	return parseSnapshotConfig(text)
}

func parseSnapshotConfig(text []byte) (*snapshotConfig, error) {
	config := &snapshotConfig{}
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.DisallowUnknownFields()
	if err := decoder.Decode(config); err != nil {
		return nil, jsonfault.Explain(err, text)
	}
	if _, err := decoder.Token(); !errors.Is(err, io.EOF) {
		return nil, errors.New("unexpected data after the JSON object")
	}
	return config, nil
}

// applyConfig applies the settings that no flag overrides.
func (r *snapshotAgentRunner) applyConfig(config *snapshotConfig, given map[string]bool) error {
	a := &config.Agent
	if a.Snapshot.Interval != nil && !given["interval"] {
		interval, err := time.ParseDuration(*a.Snapshot.Interval)
		if err != nil {
			return fmt.Errorf("snapshot.interval: %w", err)
		}
		r.plan.interval = interval
	}
	setUnlessGiven(&r.plan.retain, a.Snapshot.Retain, given["retain"])
	setUnlessGiven(&r.plan.dir, a.LocalStorage.Path, given["local-path"])
	setUnlessGiven((*bool)(&r.connection.Stale), a.Snapshot.Stale, given["stale"])
	setUnlessGiven((*string)(&r.connection.Address), a.Address, given["http-addr"])
	setUnlessGiven((*string)(&r.connection.Token), a.Token, given["token"])
	setUnlessGiven((*string)(&r.connection.Datacenter), a.Datacenter, given["datacenter"])
	return nil
}

// setUnlessGiven applies a setting unless it is absent or its flag was given.
func setUnlessGiven[T any](to, from *T, given bool) {
	if from != nil && !given {
		*to = *from
	}
}
