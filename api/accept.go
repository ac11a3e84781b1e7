package api

import (
	"net/http"
	"strconv"
	"strings"
)

// acceptsGzip reports whether the Accept-Encoding header allows a gzip response, and does not
// prefer an uncompressed one (RFC 9110, section 12.5.3).
func acceptsGzip(header http.Header) bool {
	// If the header does not list gzip, gzip gets the weight of "*". If the header does not list
	// "*" either, that weight is zero, which rules gzip out.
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

// unlistedWeight is the weight of a content coding that the Accept-Encoding header does not list.
// It is lower than any weight that a client can send.
const unlistedWeight = -1.0

// parseQValue returns the weight (the "q" parameter) of one element of an Accept-Encoding header.
// It returns 1 if the parameter is absent, and 0 if its value is invalid.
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
