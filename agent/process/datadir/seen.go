package datadir

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"github.com/muster-sd/muster/internal/backoff"
)

// seenFile records when the server was last running. Operators and scripts read and edit it.
const seenFile = "server_metadata.json"

type serverSeen struct {
	LastSeenUnix int64 `json:"last_seen_unix"`
}

// AwayError means that a server has been offline for too long to rejoin automatically. The other
// servers may have removed it from the cluster, and replaced it with another server.
type AwayError struct {
	Path     string // the server's data directory
	LastSeen time.Time
	Limit    time.Duration
}

// Error says when the server last ran, and what the operator can do.
func (e *AwayError) Error() string {
	return fmt.Sprintf("this server last ran at %s, longer ago than server_rejoin_age_max = %v: "+
		"check the clock. If the other servers have a leader and the cluster's data now, move its data directory %s away and join them; "+
		"otherwise it may hold the only copy of some writes, so raise server_rejoin_age_max, unless the cluster was recovered without it",
		e.LastSeen.UTC().Format(time.RFC3339), e.Limit, e.Path)
}

// CheckSeen returns an [AwayError] if the server has been offline for longer than limit.
func (d *Dir) CheckSeen(now time.Time, limit time.Duration) error {
	path := filepath.Join(d.path, seenFile)
	content, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("cannot determine how long this server was offline: %w", err)
	}
	var seen serverSeen
	if err := json.Unmarshal(content, &seen); err != nil || seen.LastSeenUnix <= 0 {
		return fmt.Errorf(`cannot determine how long this server was offline: %s must hold {"last_seen_unix": <seconds>}; remove it if the server was not away`, path)
	}
	if last := time.Unix(seen.LastSeenUnix, 0); now.Sub(last) > limit {
		return &AwayError{Path: d.path, LastSeen: last, Limit: limit}
	}
	return nil
}

// storeSeen records now as the time at which the server was last running.
func (d *Dir) storeSeen(now time.Time) error {
	content, err := json.Marshal(serverSeen{now.Unix()})
	if err != nil {
		return err
	}
	if err := d.write(seenFile, content, 0o600); err != nil {
		return fmt.Errorf("cannot record the server's last-seen time: %w", err)
	}
	return nil
}

// RecordSeen periodically records that the server is running, until ctx is done. It retries after
// an error, because a full disk may have free space again later.
func (d *Dir) RecordSeen(ctx context.Context, logger *slog.Logger) error {
	for next := time.Duration(0); backoff.Sleep(ctx, next); {
		next = seenInterval
		if err := d.storeSeen(time.Now()); err != nil {
			logger.Warn("updating the last-seen time failed; retrying", "error", err, "retry_in", seenRetry)
			next = seenRetry
		}
	}
	return nil
}
