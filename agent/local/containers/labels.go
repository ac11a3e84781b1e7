package containers

import (
	"cmp"
	"fmt"
	"maps"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/muster-sd/muster/catalog"
)

const (
	labelService = "muster.service"
	labelPort    = "muster.port"
	labelWeight  = "muster.weight"
	labelTags    = "muster.tags"
	labelHTTP    = "muster.check-http"
	labelNetwork = "muster.network"

	composeProject = "com.docker.compose.project"
	composeOneOff  = "com.docker.compose.oneoff"
)

var (
	knownLabels = []string{labelService, labelPort, labelWeight, labelTags, labelHTTP, labelNetwork}
	dnsLabel    = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_-]{0,62}$`)
)

// isOwnLabel reports whether a label key seems to be meant for Muster. It also accepts keys with
// the wrong case or separator, such as "Muster_port", so that they can be reported as mistakes.
func isOwnLabel(key string) bool {
	end := strings.IndexAny(key, ".-_/:")
	return end > 0 && strings.EqualFold(key[:end], "muster")
}

// isLabelled reports whether a container has a Muster label, and should therefore be registered. It
// returns false for a one-off container from "docker compose run", which merely inherits the labels
// of its service.
func isLabelled(labels map[string]string) bool {
	for key := range labels {
		if isOwnLabel(key) {
			return labels[composeOneOff] != "True"
		}
	}
	return false
}

// unknownLabels returns an error for each label key that seems to be meant for Muster but is
// unknown, up to maxUnknownLabels errors.
func unknownLabels(labels map[string]string) (errs []error) {
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		if isOwnLabel(key) && !slices.Contains(knownLabels, key) && len(errs) < maxUnknownLabels {
			errs = append(errs, fmt.Errorf("the label %.64q with the value %.64q is unknown", key, labels[key]))
		}
	}
	return errs
}

func badLabel(key, value, want string) error {
	return fmt.Errorf("the label %s is %.64q, but must be %s", key, value, want)
}

func serviceName(labels map[string]string) (string, error) {
	switch name, ok := labels[labelService]; {
	case !ok:
		return "", fmt.Errorf("the label %s is missing", labelService)
	case !dnsLabel.MatchString(name):
		return "", badLabel(labelService, name, "a DNS label of 1 to 63 letters, digits, hyphens and underscores")
	case strings.EqualFold(name, catalog.ServerService):
		return "", badLabel(labelService, name, "another name, because that one is reserved for the servers")
	default:
		return name, nil
	}
}

// settings are the values of the optional labels.
type settings struct {
	port, weight uint16
	tags         []string
	path         string // path of the HTTP check; empty for a TCP check
}

// parseSettings parses a container's optional labels. It returns the values of the valid labels
// even if another is invalid, together with the first error. A missing or empty label gets its
// default value.
func parseSettings(labels map[string]string, exposed map[string]struct{}) (settings, error) {
	port, portErr := parsePort(labels[labelPort], exposed)
	weight, weightErr := parseNumber(labelWeight, cmp.Or(labels[labelWeight], "1"))
	tags, tagsErr := parseTags(labels[labelTags])
	path, pathErr := parsePath(labels[labelHTTP])
	return settings{port: port, weight: max(weight, 1), tags: tags, path: path}, cmp.Or(portErr, weightErr, tagsErr, pathErr)
}

func parseNumber(key, value string) (uint16, error) {
	n, err := strconv.ParseUint(value, 10, 16)
	if err != nil || n == 0 {
		return 0, badLabel(key, value, "a number from 1 to 65535")
	}
	return uint16(n), nil
}

func parsePort(value string, exposed map[string]struct{}) (uint16, error) {
	if value != "" {
		return parseNumber(labelPort, value)
	}
	var ports []uint16
	for text := range exposed { // Compose can omit the "/tcp" suffix
		if port, err := parseNumber(labelPort, strings.TrimSuffix(text, "/tcp")); err == nil {
			ports = append(ports, port)
		}
	}
	slices.Sort(ports)
	ports = slices.Compact(ports)
	if len(ports) != 1 {
		return 0, fmt.Errorf("the label %s is required, because the container exposes %d TCP ports", labelPort, len(ports))
	}
	return ports[0], nil
}

func parseTags(value string) (tags []string, err error) {
	if err := checkLength(labelTags, value); err != nil {
		return nil, err
	}
	for tag := range strings.SplitSeq(value, ",") {
		switch tag := strings.TrimSpace(tag); {
		case strings.ContainsFunc(tag, unicode.IsControl):
			return nil, badLabel(labelTags, value, "a comma-separated list without control characters")
		case tag != "":
			tags = append(tags, tag)
		}
	}
	return tags, nil
}

// parsePath validates the label muster.check-http. The path must begin with a slash, because it is
// appended to the host in the check's URL, and could otherwise change that host.
func parsePath(value string) (string, error) {
	if err := checkLength(labelHTTP, value); err != nil || value == "" {
		return "", err
	}
	if _, err := url.Parse("http://host" + value); err != nil || value[0] != '/' || strings.ContainsFunc(value, unicode.IsSpace) {
		return "", badLabel(labelHTTP, value, "a URL path such as /health")
	}
	return value, nil
}

func checkLength(key, value string) error {
	if len(value) > maxLabelBytes {
		return badLabel(key, value, fmt.Sprintf("at most %d bytes long instead of %d", maxLabelBytes, len(value)))
	}
	return nil
}
