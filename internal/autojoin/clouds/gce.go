package clouds

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/muster-sd/muster/internal/autojoin"
	"github.com/muster-sd/muster/internal/incident"
)

const (
	gceEndpoint = "https://compute.googleapis.com/compute/v1/"
	// gceEndpointVariable replaces gceEndpoint. Google's command line tool reads it too.
	gceEndpointVariable = "CLOUDSDK_API_ENDPOINT_OVERRIDES_COMPUTE"
	// gceFields selects the fields of gcePage. The others include each instance's metadata, which
	// can be large, and can contain secrets.
	gceFields = "nextPageToken,unreachables,items/*/warning/code,items/*/instances(status,tags/items,networkInterfaces/networkIP)"
)

// gcePage is the part of an aggregated list of instances that the lookup needs.
type gcePage struct {
	// Items is keyed by "zones/" and the name of a zone.
	Items map[string]struct {
		Instances []gceInstance
		Warning   struct{ Code string }
	}
	Unreachables  []string
	NextPageToken string
}

// lacksZone reports whether the API could not reach one of the wanted zones.
func (p *gcePage) lacksZone(wanted *regexp.Regexp) bool {
	isWanted := func(scope string) bool { return wanted.MatchString(path.Base(scope)) }
	for scope, zone := range p.Items {
		if zone.Warning.Code == "UNREACHABLE" && isWanted(scope) {
			return true
		}
	}
	return slices.ContainsFunc(p.Unreachables, isWanted)
}

type gceInstance struct {
	Status            string
	Tags              struct{ Items []string }
	NetworkInterfaces []struct{ NetworkIP string }
}

// address returns the internal IPv4 address of the instance's first interface, or "".
func (in *gceInstance) address() string {
	if len(in.NetworkInterfaces) == 0 {
		return ""
	}
	return in.NetworkInterfaces[0].NetworkIP
}

// listGCE implements [API.List] for Compute Engine, where the tag is a network tag.
func listGCE(ctx context.Context, s autojoin.Settings, client *http.Client) ([]string, error) {
	zones, err := autojoin.ZonePattern(s)
	if err != nil {
		return nil, err
	}
	account, err := openGoogleAccount(ctx, s, client)
	if err != nil {
		return nil, err
	}
	base := strings.TrimSuffix(cmp.Or(os.Getenv(gceEndpointVariable), gceEndpoint), "/")
	// Without returnPartialSuccess, an outage of any one zone would fail the whole list.
	query := url.Values{"returnPartialSuccess": {"true"}, "fields": {gceFields}}
	var addresses []string
	for incomplete := false; ; {
		page, err := account.listInstances(ctx, base+"/projects/"+url.PathEscape(account.project)+"/aggregated/instances?"+query.Encode())
		if err != nil {
			return nil, err
		}
		for scope, zone := range page.Items {
			if !zones.MatchString(strings.TrimPrefix(scope, "zones/")) {
				continue
			}
			for _, in := range zone.Instances {
				if in.Status == "RUNNING" && slices.Contains(in.Tags.Items, s["tag_value"]) {
					addresses = append(addresses, in.address())
				}
			}
		}
		incomplete = incomplete || page.lacksZone(zones)
		if page.NextPageToken == "" && incomplete && len(addresses) == 0 {
			return nil, errors.New("the list of instances is incomplete, because a zone of Compute Engine is unreachable")
		}
		if page.NextPageToken == "" || len(addresses) >= maxInstances {
			return addresses, nil
		}
		if err := nextPage(query.Get("pageToken"), page.NextPageToken); err != nil {
			return nil, err
		}
		query.Set("pageToken", page.NextPageToken)
	}
}

// listInstances requests one page.
func (a *googleAccount) listInstances(ctx context.Context, address string) (*gcePage, error) {
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return nil, fmt.Errorf("%s is not a valid URL", gceEndpointVariable)
	}
	a.token.SetAuthHeader(request)
	status, body, err := fetch(a.client, request)
	if err != nil {
		return nil, err
	}
	if status != http.StatusOK {
		return nil, gceError(status, body, a.project)
	}
	page := new(gcePage)
	if json.Unmarshal(body, page) != nil {
		return nil, fmt.Errorf("the response of %s is not a list of instances", request.URL.Host)
	}
	return page, nil
}

// gceError explains an error response.
func gceError(status int, body []byte, project string) error {
	var response struct {
		Error struct{ Errors []struct{ Reason string } }
	}
	_ = json.Unmarshal(body, &response) // without a reason, the status decides
	reason := ""
	if all := response.Error.Errors; len(all) > 0 {
		reason = all[0].Reason
	}
	code := errorCode(status, reason)
	switch {
	case status == http.StatusTooManyRequests, reason == "rateLimitExceeded", reason == "userRateLimitExceeded":
		return fmt.Errorf("%w of the project (%s)", autojoin.ErrThrottled, code)
	case status == http.StatusUnauthorized:
		return incident.CloudCredentials.Mark(fmt.Errorf("the credentials have expired, or Compute Engine rejects them (%s)", code))
	case reason == "accessNotConfigured":
		return incident.CloudDenied.Mark(errors.New("the Compute Engine API is not enabled for the project (accessNotConfigured)"))
	case reason == "insufficientPermissions":
		return incident.CloudDenied.Mark(errors.New("the instance lacks the access scope compute.readonly (insufficientPermissions)"))
	case status == http.StatusForbidden:
		return incident.CloudDenied.Mark(fmt.Errorf("the service account lacks the permission compute.instances.list in the project %.64q (%s)", project, code))
	case status == http.StatusNotFound:
		return fmt.Errorf("the project %.64q does not exist (%s)", project, code)
	}
	return fmt.Errorf("the Compute Engine API has responded with an error (%s)", code)
}
