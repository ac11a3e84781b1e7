package watch

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/muster-sd/muster/agent/incident"
	"github.com/muster-sd/muster/health/check"
)

// Definition is a watch of the configuration: what is watched, and what is told of it,
// either a program or a URL.
type Definition struct {
	Query
	Args []string
	HTTP *URL
}

// URL is where changes are sent to.
type URL struct {
	URL           string
	Method        string
	Header        map[string][]string
	Timeout       time.Duration
	TLSSkipVerify bool
}

// NewProgram returns a program that is told of changes.
func NewProgram(args []string) *Program {
	return &Program{check.Command{Args: args, Grace: scriptGrace}}
}

// Program is run for each change.
type Program struct{ command check.Command }

// Run gives the program the data as standard input, and the index in its environment.
func (p *Program) Run(ctx context.Context, c Change, out, errs io.Writer) (code int, err error) {
	p.command.Env = []string{"CONSUL_INDEX=" + strconv.FormatUint(c.Index, 10)}
	return p.command.Run(ctx, c.input(), out, errs)
}

// handler tells somebody of a change. What comes of it goes to the log only.
type handler func(ctx context.Context, c Change, log *slog.Logger)

// handler returns what a definition asks for.
func (d *Definition) handler() handler {
	if d.HTTP != nil {
		return d.HTTP.handler()
	}
	program := NewProgram(d.Args)
	return func(ctx context.Context, c Change, log *slog.Logger) {
		output := &check.Tail{Limit: maxOutput}
		code, err := program.Run(ctx, c, output, output)
		switch {
		case ctx.Err() != nil:
			log.Info("stopped a watch handler", "output", output.String())
		case err != nil:
			log.Warn("cannot run a watch handler", "error", err, incident.Watch.Attr())
		case code != 0:
			log.Warn("watch handler failed", "exit_code", code, "output", output.String(), incident.Watch.Attr())
		default:
			log.Debug("watch handler finished", "output", output.String())
		}
	}
}

// handler sends each change to the URL.
func (u *URL) handler() handler {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.TLSClientConfig = &tls.Config{InsecureSkipVerify: u.TLSSkipVerify}
	transport.DisableKeepAlives = true // changes are rare
	client := &http.Client{Transport: transport, Timeout: u.Timeout}
	return func(ctx context.Context, c Change, log *slog.Logger) {
		text, err := u.send(ctx, client, c)
		switch {
		case ctx.Err() != nil:
		case err != nil:
			log.Warn("HTTP watch handler failed", "error", err, incident.Watch.Attr())
		default:
			log.Debug("HTTP watch handler finished", "answer", text)
		}
	}
}

// send returns the beginning of the answer. What it returns goes to the log, and so it has
// nothing of the URL but the host: with many receivers the rest is the password.
func (u *URL) send(ctx context.Context, client *http.Client, c Change) (string, error) {
	request, err := http.NewRequestWithContext(ctx, u.Method, u.URL, c.input())
	if err != nil {
		return "", withoutURL(err)
	}
	request.Header.Set("Content-Type", "application/json")
	request.Header.Set("X-Consul-Index", strconv.FormatUint(c.Index, 10))
	for name, values := range u.Header {
		request.Header[http.CanonicalHeaderKey(name)] = values
	}
	request.Host = request.Header.Get("Host") // empty means that of the URL
	response, err := client.Do(request)
	if err != nil {
		return "", fmt.Errorf("%s %s: %w", u.Method, request.URL.Host, withoutURL(err))
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxOutput))
	text := string(body)
	if path := request.URL.RequestURI(); path != "/" {
		text = strings.ReplaceAll(text, path, "[path]") // servers repeat it when they do not know it
	}
	if err == nil && response.StatusCode/100 != 2 {
		err = fmt.Errorf("%s %s returned %s: %s", u.Method, request.URL.Host, response.Status, text)
	}
	return text, err
}

// withoutURL is what was wrong with a request, without its URL.
func withoutURL(err error) error {
	if fault, ok := errors.AsType[*url.Error](err); ok {
		return fault.Err
	}
	return err
}
