package api

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
)

func TestPreviewWarnsOfReplacedLabels(t *testing.T) {
	meta := func(values ...string) (instances []string) {
		for _, v := range values {
			instances = append(instances, fmt.Sprintf(`"Meta": {"weight": %q}}`, v))
		}
		return instances
	}
	tags := func(lists ...string) (instances []string) {
		for _, list := range lists {
			text, _ := json.Marshal(strings.Fields(list))
			instances = append(instances, fmt.Sprintf(`"Tags": %s}`, text))
		}
		return instances
	}
	const byMeta, byTag = `"WeightMeta": "weight"`, `"WeightTag": "w="`
	for name, c := range map[string]struct {
		instances    []string // the end of each Service object, and further fields of the registration
		stored, edit string
		want         []string // a part of each warning
	}{
		"own weights": {meta("100", "5", "0"), "", byMeta, []string{`Published weights replace the instances' own values of the metadata key "weight": ` +
			`"s0" on node "n00" changes from "100" to "1", "s1" on node "n01" changes from "5" to "1", "s2" on node "n02" changes from "0" to "1". ` +
			`To keep the proportions, set the same values as Weights.Passing`}},
		"an unchanged value is not named": {meta("1", "5"), "", byMeta, []string{`"weight": "s1" on node "n01" changes from "5" to "1". To`}},
		"only zeros":                      {meta("0", "0"), "", byMeta, []string{`from "0" to "1"`}},
		"fractions":                       {meta("0.9", "0.1"), "", byMeta, []string{`from "0.1" to "1". To keep the proportions`}},
		"a missing value":                 {append(meta("5"), tags("")...), "", byMeta, []string{`from "5" to "1"`}},
		"not weights":                     {meta("heavy", "NaN"), "", byMeta, []string{`from "NaN" to "1". To keep them, use a key`}},
		"another key was published":       {meta("100", "5"), `"WeightMeta": "w"`, byMeta, []string{`from "5" to "1"`}},
		"a rule sets the new value":       {meta("100", "5"), `"Weights": []`, byMeta + `, "Weights": [{"Weight": 7}]`, []string{`from "5" to "7"`}},
		"many instances": {meta(append(slices.Repeat([]string{"100"}, 30), "5")...), "", byMeta,
			[]string{`"s30" on node "n30" changes from "5" to "1", "s1" on node "n01" changes from "100" to "1", "s2" on node "n02" changes from "100" to "1", ` +
				`"s3" on node "n03" changes from "100" to "1", and 26 more. To`}},

		"no own values":        {tags("a", "b"), "", byMeta + "," + byTag, nil},
		"equal weights":        {meta("100", "100"), "", byMeta, nil},
		"already published":    {meta("100", "5"), byMeta, `"MinHealthyPercent": 50`, nil},
		"no longer published":  {meta("100", "5"), byMeta, `"WeightMeta": ""`, nil},
		"the same value":       {append(meta("1"), tags("")...), "", byMeta, nil},
		"equal, with a canary": {meta("100", "100"), "", byMeta + `, "Weights": [{"Node": "n01", "Percent": 5}]`, nil},
		"equal, but one fails": {append(meta("100"), meta("100")[0]+`, "Check": {"Name": "c", "Status": "critical"}`), "", byMeta, nil},
		"kept by rules":        {meta("100", "5", "0"), "", byMeta + `, "Weights": [{"Node": "n00", "Weight": 20}, {"Node": "n02", "Weight": 0}]`, nil},
		"kept by Weights":      {append(meta("5"), `"Weights": {"Passing": 20, "Warning": 1}, `+meta("100")[0]), "", byMeta, nil},

		"own tags": {tags("a w=100", "W=5"), "", byTag,
			[]string{`tags with the prefix "w=": "s0" on node "n00" changes from "w=100" to "w=1", "s1" on node "n01" changes from "W=5" to "w=1". To keep the proportions`}},
		"two tags":                 {tags("w=1 w=2"), "", byTag, []string{"use a prefix"}},
		"a shorter prefix":         {tags("w=5 web"), byTag, `"WeightTag": "w"`, []string{`from "web" to "w1". To keep them, use a prefix`}},
		"equal tags":               {tags("w=10", "w=10"), "", byTag, nil},
		"the prefix was published": {tags("w=100", "w=5"), `"WeightTag": "W="`, byTag, nil},
		"both":                     {append(meta("5"), tags("w=5")...), "", byMeta + "," + byTag, []string{"metadata key", "tags with the prefix"}},
	} {
		t.Run(name, func(t *testing.T) {
			g := newGuarded(t)
			for i, rest := range c.instances {
				g.ok("PUT /v1/catalog/register", fmt.Sprintf(`{"Node": "n%02d", "Address": "10.0.0.1", "Service": {"Service": "shop", "ID": "s%[1]d", %s}`, i, rest))
			}
			if c.stored != "" {
				g.ok("PUT /v1/traffic/shop", "{"+c.stored+"}")
			}
			var got editEffects
			if err := json.Unmarshal([]byte(g.ok("POST /v1/traffic-preview/shop", `{"Policy": {`+c.edit+"}}")), &got); err != nil {
				t.Fatal(err)
			}
			if !slices.EqualFunc(got.Warnings, c.want, strings.Contains) {
				t.Errorf("got the warnings %q, want %q", got.Warnings, c.want)
			}
		})
	}
}
