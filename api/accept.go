package api

import (
	"net/http"
	"strconv"
	"strings"
)

// acceptsGzip reports whether a client takes gzip and would not rather have an
// answer as it is (RFC 9110, section 12.5.3).
func acceptsGzip(header http.Header) bool {
	// Codings that are not named have the weight of "*", and without that gzip is
	// not wanted.
	gzip, identity, others := unlistedWeight, unlistedWeight, 0.0
	for _, line := range header["Accept-Encoding"] {
		for element := range strings.SplitSeq(line, ",") {
			coding, parameters, _ := strings.Cut(element, ";")
			switch weight := parseQValue(parameters); strings.ToLower(strings.TrimSpace(coding)) {
			case "gzip", "x-gzip":
				gzip = max(gzip, weight)
			case "identity":
				identity = weight
			case "*":
				others = weight
			}
		}
	}
	if gzip == unlistedWeight {
		gzip = others
	}
	return gzip > 0 && gzip >= identity
}

// unlistedWeight is the weight of a coding that a client does not name. It is below all
// that can be given.
const unlistedWeight = -1.0

// parseQValue reads the weight among the parameters of a coding: one if there is
// none, and zero if it cannot be read.
func parseQValue(parameters string) float64 {
	for parameter := range strings.SplitSeq(parameters, ";") {
		name, value, _ := strings.Cut(parameter, "=")
		if !strings.EqualFold(strings.TrimSpace(name), "q") {
			continue
		}
		if weight, err := strconv.ParseFloat(strings.TrimSpace(value), 64); err == nil && weight > 0 {
			return weight
		}
		return 0
	}
	return 1
}
