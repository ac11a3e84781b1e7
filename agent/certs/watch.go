package certs

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// Log messages that operators search for. Their text must not change.
const (
	PhraseRenewed  = "Certificates were read again"
	PhraseBad      = "Changed certificates cannot be used, and the former ones stay"
	PhraseExpires  = "A certificate expires soon"
	PhraseExpired  = "A certificate has expired"
	phraseNotValid = "A certificate is not valid yet"
)

// Run reloads the certificate files when they change, and warns about certificates that expire
// soon. It returns when ctx is canceled.
func (s *Store) Run(ctx context.Context) error {
	look := time.NewTicker(pollInterval)
	defer look.Stop()
	known := s.fingerprint()
	last, warned, failure := known, time.Time{}, ""
	for {
		if time.Since(warned) >= warnInterval {
			warned = time.Now()
			s.warn()
		}
		select {
		case <-ctx.Done():
			return nil
		case <-look.C:
		}
		now := s.fingerprint()
		h := s.current.Load()
		// Retry a failed reload even if the files look unchanged, because its cause, such as a
		// permission, may not show in the fingerprint. The same error is logged only once.
		if now == last && (now != known || failure != "" || slices.ContainsFunc(h.all(), (*material).pendingIsValid)) {
			switch err := s.renew(); {
			case err == nil:
				s.log.Info(PhraseRenewed, "detail", "reloaded the TLS certificates")
				failure, warned = "", time.Time{}
			case now != known || err.Error() != failure:
				s.log.Error(PhraseBad, "error", err,
					"detail", "cannot load the changed TLS certificates; keeping the previous ones")
				failure = err.Error()
			}
			known = now
		}
		last = now
	}
}

// renew reads the files of the current configuration again.
func (s *Store) renew() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.replace(s.current.Load().config)
}

// fingerprint returns a string that changes whenever a certificate file's size, mode, modification
// time or symlink target changes.
func (s *Store) fingerprint() string {
	var b strings.Builder
	c := s.current.Load().config
	for _, part := range []Settings{c.Internal, c.HTTPS, c.Etcd, c.ZooKeeper, c.XDS} {
		paths := []string{part.CAFile, part.CertFile, part.KeyFile}
		if part.CAFile == "" && isFile(part.CAPath) {
			paths[0] = part.CAPath
		} else if part.CAFile == "" && part.CAPath != "" {
			_ = walkFiles(part.CAPath, func(path string, _ error) error {
				paths = append(paths, path)
				return nil
			})
		}
		for _, path := range paths {
			if path == "" {
				continue
			}
			if info, err := os.Stat(path); err == nil {
				target, _ := filepath.EvalSymlinks(path)
				fmt.Fprintf(&b, "%q %q %d %v %d\n", path, target, info.Size(), info.Mode(), info.ModTime().UnixNano())
			} else {
				fmt.Fprintf(&b, "%q is not there\n", path)
			}
		}
	}
	return b.String()
}

// warn logs the certificates that have expired, expire soon or are not valid yet, and the CA
// certificates that were skipped as unusable.
func (s *Store) warn() {
	h, now := s.current.Load(), time.Now()
	var said []string
	say := func(e Expiring, from time.Time) {
		key := fmt.Sprint(e.File, e.Issuer, e.At)
		if slices.Contains(said, key) {
			return
		}
		said = append(said, key)
		log, until := s.log.With("file", e.File), e.At
		if e.Issuer != "" {
			log = log.With("issuer", e.Issuer)
		}
		switch {
		case now.After(until):
			log.Error(PhraseExpired, "expired", day(until))
		case now.Before(from):
			log.Warn(phraseNotValid, "valid_from", day(from), "clock", day(now))
		case until.Sub(now) < warnBefore:
			log.Warn(PhraseExpires, "expires", day(until), "days", int(until.Sub(now).Hours()/24))
		}
	}
	for _, m := range h.all() {
		for _, err := range m.skipped {
			if !slices.Contains(said, err.Error()) {
				said = append(said, err.Error())
				s.log.Warn("Ignoring an unusable CA certificate or file", "error", err)
			}
		}
		for _, e := range m.expiries() {
			switch {
			case e.CA || e.Issuer != "":
				say(e, time.Time{})
			case m.pending != nil:
				say(Expiring{File: e.File, At: m.pending.NotAfter}, m.pending.NotBefore)
			default:
				say(e, m.own.Leaf.NotBefore)
			}
		}
	}
}
