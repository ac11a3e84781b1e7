package clouds

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"os"
	"path/filepath"

	"cloud.google.com/go/compute/metadata"
	"golang.org/x/oauth2"
	"golang.org/x/oauth2/google"

	"github.com/muster-sd/muster/internal/autojoin"
	"github.com/muster-sd/muster/internal/incident"
	"github.com/muster-sd/muster/internal/text/charset"
)

const gceScope = "https://www.googleapis.com/auth/compute.readonly"

// errNoGoogleToken is wrapped by the errors that an outage of the token service can cause. They are
// not blamed on the credentials.
var errNoGoogleToken = errors.New("cannot get a token")

// googleAccount holds what a request to Compute Engine needs.
type googleAccount struct {
	project string
	token   *oauth2.Token
	client  *http.Client
}

// openGoogleAccount gets an access token with the credentials in a file, or else with those of the
// instance. Each lookup calls it again, so that it never uses an expired token.
//
// It does not call [google.FindDefaultCredentials]. If the metadata service is unreachable at the
// first call, as it can be during a boot, that function never tries the service again. It also
// ignores the deadline.
func openGoogleAccount(ctx context.Context, s autojoin.Settings, client *http.Client) (*googleAccount, error) {
	a := &googleAccount{client: cmp.Or(client, http.DefaultClient)}
	instance := metadata.NewClient(client) // without a client, it bypasses any proxy
	var err error
	if path := googleCredentialsFile(s); path != "" {
		err = a.logInWithFile(ctx, path)
	} else {
		err = a.logInAsInstance(ctx, instance)
	}
	if errors.Is(err, errNoGoogleToken) {
		return nil, err
	} else if err != nil {
		return nil, incident.CloudCredentials.Mark(err)
	}
	if s["project_name"] != "" {
		a.project = s["project_name"]
		return a, nil
	}
	// The instance's own project takes precedence over that of the credentials, as it does for the
	// program "discover".
	quick, cancel := context.WithTimeout(ctx, metadataTimeout)
	defer cancel()
	own, _ := instance.GetWithContext(quick, "project/project-id") // empty after an error
	if a.project = cmp.Or(own, a.project); a.project == "" {
		return nil, errors.New("the project is unknown, because the metadata service does not respond; set the key project_name")
	}
	return a, nil
}

// googleCredentialsFile returns the path of the credentials, or "" to use those of the instance.
func googleCredentialsFile(s autojoin.Settings) string {
	if path := cmp.Or(s["credentials_file"], os.Getenv("GOOGLE_APPLICATION_CREDENTIALS")); path != "" {
		return path
	}
	if home, err := os.UserHomeDir(); err == nil {
		path := filepath.Join(home, ".config", "gcloud", "application_default_credentials.json")
		if _, err := os.Stat(path); err == nil {
			return path
		}
	}
	return ""
}

func (a *googleAccount) logInAsInstance(ctx context.Context, instance *metadata.Client) error {
	text, err := instance.GetWithContext(ctx, "instance/service-accounts/default/token")
	if _, ok := errors.AsType[metadata.NotDefinedError](err); ok {
		return errors.New("found no Google credentials, because the instance has no service account")
	}
	if failed, ok := errors.AsType[*metadata.Error](err); ok && isUnavailable(failed.Code) {
		return fmt.Errorf("%w, because the metadata service is unavailable (status %d)", errNoGoogleToken, failed.Code)
	}
	if _, ok := errors.AsType[net.Error](err); ok {
		return fmt.Errorf("%w, because the metadata service is unreachable; outside Compute Engine, set the key credentials_file", errNoGoogleToken)
	}
	a.token = new(oauth2.Token)
	if err != nil || json.Unmarshal([]byte(text), a.token) != nil || a.token.AccessToken == "" {
		return errors.New("found no Google credentials: there is no credentials file, and the metadata service provides none")
	}
	return nil
}

// logInWithFile also sets the project to that of the credentials. Its errors omit the path,
// because users sometimes put the credentials themselves in its place.
func (a *googleAccount) logInWithFile(ctx context.Context, path string) error {
	content, err := readCredentials(path)
	if failed, ok := errors.AsType[*fs.PathError](err); ok {
		err = failed.Err
	}
	if err != nil {
		return fmt.Errorf("cannot read the Google credentials file: %w", err)
	}
	errInvalid := errors.New("the Google credentials file is not a valid key in JSON format")
	var file struct{ Type google.CredentialsType }
	// The library would panic on the file of an OAuth client, which has no type.
	if json.Unmarshal(content, &file) != nil || file.Type == "" {
		return errInvalid
	}
	// The library sends some requests without the context, so the transport adds the deadline.
	bounded := &http.Client{Transport: contextTransport{ctx, cmp.Or(a.client.Transport, http.DefaultTransport)}}
	// Any type of credentials is accepted, because the file is part of the agent's configuration.
	found, err := google.CredentialsFromJSONWithType(context.WithValue(ctx, oauth2.HTTPClient, bounded), content, file.Type, gceScope)
	if err != nil {
		return errInvalid
	}
	a.project = found.ProjectID
	a.token, err = found.TokenSource.Token()
	if err == nil {
		return nil
	}
	refused, ok := errors.AsType[*oauth2.RetrieveError](err)
	if !ok {
		return fmt.Errorf("%w with the Google credentials file: its key is invalid, or Google's token service is unreachable", errNoGoogleToken)
	}
	status := refused.Response.StatusCode
	if isUnavailable(status) {
		return fmt.Errorf("%w, because Google's token service is unavailable (status %d)", errNoGoogleToken, status)
	}
	return fmt.Errorf("the key in the credentials file is rejected; check the key and this host's clock (%s)", errorCode(status, refused.ErrorCode))
}

// readCredentials reads a file of at most maxCredentials bytes, as an editor may have saved it.
func readCredentials(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()
	content, err := io.ReadAll(io.LimitReader(file, maxCredentials+1))
	if err != nil {
		return nil, err
	}
	if len(content) > maxCredentials {
		return nil, fmt.Errorf("it exceeds the limit of %d bytes", maxCredentials)
	}
	return charset.Decode(content)
}

// contextTransport sends all requests with one context.
type contextTransport struct {
	ctx  context.Context
	next http.RoundTripper
}

// RoundTrip implements [http.RoundTripper].
func (t contextTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	return t.next.RoundTrip(r.WithContext(t.ctx))
}
