// Package autojoin resolves the discovery entries of retry_join and retry_join_wan. It queries EC2
// and Compute Engine through [Clouds], and runs external programs for all other entries. Entries
// may contain credentials, so errors identify them only by their [Label].
package autojoin

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/sys/subprocess"
	"github.com/muster-sd/muster/internal/text/charset"
)

// Resolve returns the plain addresses among entries, followed by the addresses that the discovery
// entries find. The error describes the entries that failed. The returned addresses
// are usable even if there is an error.
func Resolve(ctx context.Context, clouds Clouds, entries []string) (addresses []string, err error) {
	found, errs := make([][]string, len(entries)), make([]error, len(entries))
	slots := make(chan struct{}, maxParallel)
	var group sync.WaitGroup
	for i, entry := range entries {
		if !IsEntry(entry) {
			addresses = append(addresses, entry)
			continue
		}
		slots <- struct{}{}
		group.Go(func() {
			defer func() { <-slots }()
			found[i], errs[i] = LookUp(ctx, clouds, entry)
			if errs[i] != nil {
				errs[i] = incident.Lookup.Mark(fmt.Errorf("%s: %w", Label(entry), errs[i]))
			}
		})
	}
	group.Wait()
	return append(addresses, sample(slices.Concat(found...))...), errors.Join(errs...)
}

// sample removes duplicates, and picks maxAddresses at random if more remain.
func sample(addresses []string) []string {
	slices.Sort(addresses)
	addresses = slices.Compact(addresses)
	if len(addresses) <= maxAddresses {
		return addresses
	}
	rand.Shuffle(len(addresses), func(i, j int) { addresses[i], addresses[j] = addresses[j], addresses[i] })
	return addresses[:maxAddresses]
}

// LookUp returns the addresses for one discovery entry.
func LookUp(ctx context.Context, clouds Clouds, entry string) ([]string, error) {
	var cloudErr error
	if e := parseCloudEntry(entry); e != nil && e.fault != nil {
		cloudErr = e.fault
	} else if e != nil {
		var found []string
		if found, cloudErr = e.lookUp(ctx, clouds); cloudErr == nil || ctx.Err() != nil {
			return found, cloudErr
		}
	}
	// The program "discover" knows more keys and more sources of credentials, so the agent also
	// runs that program if it is installed.
	args, err := command(entry)
	if err != nil {
		return nil, cmp.Or(cloudErr, err)
	}
	found, err := runProgram(ctx, args, entry)
	if err != nil {
		return nil, errors.Join(cloudErr, err)
	}
	return found, nil
}

// runProgram runs the program of a discovery entry, and returns the addresses that it prints.
func runProgram(ctx context.Context, args []string, entry string) ([]string, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, Timeout, fmt.Errorf("the program did not finish within %v", Timeout))
	defer cancel()
	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	stdout, stderr := &output{abort: abort}, &output{abort: abort}
	code, err := (&subprocess.Command{Args: args}).Run(ctx, nil, stdout, stderr)
	switch {
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	case err != nil:
		return nil, fmt.Errorf("cannot run the program: %w", err)
	case code < 0:
		return nil, errors.New("the program was terminated by a signal")
	case code > 0:
		return nil, fmt.Errorf("the program exited with status %d (%s)", code, excerpt(stderr.lastLine(), entry))
	}
	return parse(stdout.data, entry)
}

// output collects a program's stdout or stderr, and aborts the program if it exceeds maxOutput.
type output struct {
	data  []byte
	abort context.CancelCauseFunc
}

// Write implements [io.Writer].
func (o *output) Write(p []byte) (int, error) {
	if len(o.data)+len(p) > maxOutput {
		err := fmt.Errorf("the program's output exceeds the limit of %d bytes", maxOutput)
		o.abort(err)
		return 0, err
	}
	o.data = append(o.data, p...)
	return len(p), nil
}

// lastLine returns the last line with its indented continuation lines.
func (o *output) lastLine() string {
	lines := bytes.Split(bytes.TrimSpace(o.data), []byte("\n"))
	for i, line := range slices.Backward(lines) {
		if len(line) > 0 && line[0] != ' ' && line[0] != '\t' {
			return string(bytes.Join(lines[i:], []byte(" ")))
		}
	}
	return "no error output"
}

// parse returns the addresses in a program's output. A single invalid word makes it reject the
// whole output. The output is then probably an error message, whose other words would be mistaken
// for host names.
func parse(raw []byte, entry string) ([]string, error) {
	text, err := charset.Decode(raw)
	if err != nil {
		return nil, fmt.Errorf("cannot read the program's output: %w", err)
	}
	words := strings.Fields(string(text))
	if len(words) == 0 {
		return nil, errors.New("the program printed no addresses")
	}
	for _, word := range words {
		if !isAddress(word) {
			return nil, fmt.Errorf("the program must print addresses separated by whitespace, but printed %q", excerpt(word, entry))
		}
	}
	return words, nil
}

// isAddress reports whether word is an IP address or a host name, with an optional port.
func isAddress(word string) bool {
	if host, port, err := net.SplitHostPort(word); err == nil {
		if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
			return false
		}
		word = host
	}
	if _, err := netip.ParseAddr(strings.TrimSuffix(strings.TrimPrefix(word, "["), "]")); err == nil {
		return true
	}
	const maxHostName = 254 // RFC 1035, with a trailing dot
	return word != "" && len(word) <= maxHostName &&
		!strings.ContainsFunc(word, func(r rune) bool { return isSeparator(r) && !strings.ContainsRune("._-", r) })
}
