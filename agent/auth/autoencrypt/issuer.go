package autoencrypt

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"sync"
	"time"

	"github.com/muster-sd/muster/agent/certs"
	"github.com/muster-sd/muster/agent/transport/rpc"
	"github.com/muster-sd/muster/catalog"
	"github.com/muster-sd/muster/internal/backoff"
	"github.com/muster-sd/muster/internal/mvcc"
)

// Reader evaluates queries of the replicated state.
type Reader interface {
	Read(ctx context.Context, o mvcc.ReadOptions, q any) (any, mvcc.Meta, error)
}

// Issuer signs certificates on a server.
type Issuer struct {
	Datacenter, Domain string
	// Lifetime overrides the validity period of certificates, unless it is zero.
	Lifetime time.Duration
	// State holds the CA's certificate and key. Both are nil if the CA does not exist yet.
	State interface {
		CA() (certificate, key []byte)
	}
	// Store checks whether a token may obtain a certificate for a node.
	Store   Reader
	Metrics interface{ Count(metric string) }
	Logger  *slog.Logger

	// extended is the last result of [Issuer.Secure], for the configuration from and the CA trusted.
	mu             sync.Mutex
	from, extended *tls.Config
	trusted        []byte
}

// CreateCA generates the CA and stores it through apply, unless it exists already. It runs on the
// leader, and retries until the CA exists or ctx is done.
func (i *Issuer) CreateCA(ctx context.Context, apply func(ctx context.Context, cmd any) error) {
	for logged := ""; ; {
		if certificate, _ := i.State.CA(); certificate != nil {
			return
		}
		cmd, err := generateCA()
		if err == nil {
			err = apply(ctx, cmd)
		}
		if err == nil {
			i.Logger.Info("Created the auto_encrypt CA")
			return
		}
		if ctx.Err() == nil && err.Error() != logged {
			logged = err.Error()
			i.Logger.Warn("Cannot create the auto_encrypt CA, will retry", "error", err)
		}
		if !backoff.Sleep(ctx, firstRetry) {
			return
		}
	}
}

// Secure is like [rpc.SecuredBy], but the server port also accepts certificate requests and the
// certificates issued by the CA. Secure reuses its tls.Config until own or the CA changes, because
// each new Config makes the port verify all open connections again.
func (i *Issuer) Secure(own *certs.Store) rpc.Security {
	i.mu.Lock()
	defer i.mu.Unlock()
	s := rpc.SecuredBy(own)
	if s.Config == nil {
		return s
	}
	if certificate, key := i.State.CA(); s.Config != i.from || !bytes.Equal(certificate, i.trusted) {
		i.from, i.trusted, i.extended = s.Config, certificate, rpc.AllowSigning(s.Config)
		if ca, err := parseAuthority(certificate, key); err == nil && i.extended.ClientCAs != nil {
			i.extended.ClientCAs = i.extended.ClientCAs.Clone()
			i.extended.ClientCAs.AddCert(ca.root)
		}
	}
	s.Config = i.extended
	return s
}

// Serve answers certificate requests until ctx is done or l is closed.
func (i *Issuer) Serve(ctx context.Context, l net.Listener) error {
	defer context.AfterFunc(ctx, func() { _ = l.Close() })()
	var requests sync.WaitGroup
	defer requests.Wait()
	slots := make(chan struct{}, maxRequests)
	for {
		slots <- struct{}{}
		conn, err := l.Accept()
		if errors.Is(err, net.ErrClosed) {
			return nil
		}
		if err != nil {
			return err
		}
		requests.Go(func() {
			defer func() { <-slots }()
			i.answer(ctx, conn)
		})
	}
}

func (i *Issuer) answer(ctx context.Context, conn net.Conn) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	context.AfterFunc(ctx, func() { _ = conn.Close() })
	node, certificate, err := i.issue(ctx, conn)
	reply := response{Certificate: certificate}
	if err != nil {
		reply.Error = err.Error()
		i.Metrics.Count("muster.auto_encrypt.rejected")
		// Log only at the debug level, because an unauthenticated peer could flood the log. The
		// client agent logs a warning itself.
		i.Logger.Debug("Rejected a certificate request", "from", conn.RemoteAddr(), "error", err)
	} else {
		i.Metrics.Count("muster.auto_encrypt.issued")
		i.Logger.Info("Issued a certificate", "node", node, "from", conn.RemoteAddr())
	}
	_ = json.NewEncoder(conn).Encode(reply) // if this fails, the client retries
}

// issue reads, authorizes and signs one request.
func (i *Issuer) issue(ctx context.Context, from io.Reader) (node string, certificate []byte, err error) {
	r, err := receive[request](from)
	if err != nil {
		return "", nil, fmt.Errorf("cannot read the certificate request: %w", err)
	}
	if err := r.check(i.Domain); err != nil {
		return "", nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, authorizeTimeout)
	defer cancel()
	_, _, err = i.Store.Read(ctx, mvcc.ReadOptions{Token: r.Token}, &catalog.CARootQuery{ForNode: r.Node})
	if errors.Is(err, context.DeadlineExceeded) {
		return "", nil, fmt.Errorf("no cluster leader responded within %v", authorizeTimeout)
	} else if err != nil {
		return "", nil, err
	}
	ca, err := i.awaitCA(ctx)
	if err != nil {
		return "", nil, err
	}
	certificate, err = ca.sign(&r, i.Datacenter, cmp.Or(i.Lifetime, leafLifetime))
	return r.Node, certificate, err
}

// awaitCA returns the CA, and waits until ctx is done for it to be created. In a new cluster,
// requests that waited for the first leader would otherwise always fail, because they proceed
// before that leader has created the CA.
func (i *Issuer) awaitCA(ctx context.Context) (authority, error) {
	for {
		if certificate, key := i.State.CA(); certificate != nil || ctx.Err() != nil {
			return parseAuthority(certificate, key)
		}
		backoff.Sleep(ctx, caPollInterval)
	}
}
