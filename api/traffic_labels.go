package api

import (
	"fmt"
	"slices"
	"strings"

	"github.com/muster-sd/muster/health"
)

// labelWarnings returns warnings about instances whose own metadata or tags would be overwritten by
// an edit of a traffic policy. That happens if the policy publishes weights under a metadata key or
// tag prefix that the instances already use.
func labelWarnings(entries []health.Entry, old, next *health.TrafficPolicy) (warnings []string) {
	if lost := next.ReplacedMeta(old, entries); len(lost) > 0 {
		warnings = append(warnings, fmt.Sprintf("Published weights replace the instances' own values of the metadata key %q: %s. %s",
			next.WeightMeta, replacedText(lost), replacedAdvice(lost, "key")))
	}
	if lost := next.ReplacedTags(old, entries); len(lost) > 0 {
		warnings = append(warnings, fmt.Sprintf("Published weights replace the instances' own tags with the prefix %q: %s. %s",
			next.WeightTag, replacedText(lost), replacedAdvice(lost, "prefix")))
	}
	return warnings
}

// replacedText lists up to maxReplacedLabels of the affected instances. It lists instances with
// distinct old values first, so that a single instance with a small weight is named even among many
// instances with a large weight.
func replacedText(lost []health.ReplacedLabel) string {
	var distinct, repeated []health.ReplacedLabel
	seen := map[string]bool{}
	for _, l := range lost {
		if seen[l.Own] {
			repeated = append(repeated, l)
		} else {
			distinct, seen[l.Own] = append(distinct, l), true
		}
	}
	var parts []string
	for _, l := range append(distinct, repeated...)[:min(len(lost), maxReplacedLabels)] {
		parts = append(parts, fmt.Sprintf("%.128q on node %.128q changes from %.300q to %q", l.ServiceID, l.Node, l.Own, l.New))
	}
	if more := len(lost) - len(parts); more > 0 {
		parts = append(parts, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(parts, ", ")
}

func replacedAdvice(lost []health.ReplacedLabel, option string) string {
	if slices.ContainsFunc(lost, func(l health.ReplacedLabel) bool { return !l.IsWeight }) {
		return fmt.Sprintf("To keep them, use a %s that the instances use for nothing else.", option)
	}
	return "To keep the proportions, set the same values as Weights.Passing in the registrations, or as weight rules in the policy. " +
		"The instances' own values return when the policy stops publishing weights."
}
