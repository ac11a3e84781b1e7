package overview

import (
	"fmt"

	"github.com/muster-sd/muster/internal/text/wording"
)

// describe returns the value for c.Text. The other fields of c must already be set. mixed says
// whether the cause's checks have different names. unknownStatus is their status if that is unknown,
// and otherwise empty.
func (c *Cause) describe(mixed bool, unknownStatus string) string {
	subject, n := c.subject()
	is, check := wording.Plural(n, "is", "are"), checkPhrase(c.Check, mixed)
	var text string
	switch {
	case unknownStatus != "":
		text = fmt.Sprintf(`%s the unknown status "%s" from %s`, wording.Plural(n, "has", "have"), unknownStatus, check)
	case c.Severity == Warning:
		text = wording.Plural(n, "has a warning", "have warnings") + " from " + check
	case c.Kind == NodeFailed:
		text = is + " down"
	case c.Kind == NodeMaintenance || c.Kind == Maintenance:
		text = is + " in maintenance mode"
	case c.Kind == NodeDrain || c.Kind == Drain:
		text = is + " drained"
	case c.Kind == Policy:
		text = wording.Plural(n, "has", "have") + " weight 0 in the traffic policy"
	case c.Kind == starting:
		text = is + " starting"
	default:
		text = wording.Plural(n, "fails ", "fail ") + check
	}
	if c.Service == "" && n > 1 {
		text += " (" + wording.ListOf(c.Nodes, n, maxNamesInText) + ")"
	}
	return subject + " " + text
}

// subject returns the grammatical subject for the text of a cause, such as "node a" or "3
// instances", and the number of nodes or instances that it stands for.
func (c *Cause) subject() (string, int) {
	switch {
	case c.Service == "" && c.NodeCount == 1:
		return "node " + c.Nodes[0], 1
	case c.Service == "":
		return fmt.Sprintf("%d nodes", c.NodeCount), c.NodeCount
	}
	text := wording.Count(c.Instances, "instance", "instances")
	switch canaries := wording.Count(c.Canaries, "canary", "canaries"); {
	case c.Canaries == c.Instances:
		text = canaries
	case c.Canaries > 0:
		text += " (" + canaries + ")"
	}
	if c.NodeCount == 1 {
		text += " on " + c.Nodes[0]
	}
	return text, c.Instances
}

func (c *change) describe() string {
	e, n := c.latest, len(c.targets)
	var subject string
	switch {
	case e.kind == Policy:
		subject = "the traffic policy"
	case e.id == "" && n == 1:
		subject = "node " + truncate(e.node)
	case e.id == "":
		subject = fmt.Sprintf("%d nodes", n)
	case n == 1:
		subject = truncate(e.id) + " on " + truncate(e.node)
	default:
		subject = fmt.Sprintf("%d instances", n)
	}
	text := subject + " " + e.predicate(wording.Plural(n, "was", "were"), checkPhrase(truncate(e.check), c.mixed))
	if c.events > n && !c.mixed {
		text += fmt.Sprintf(" (%d times%s)", c.events, wording.Plural(n, "", " in all"))
	}
	return text
}

func (e event) predicate(was, check string) string {
	switch e.class {
	case class{NodeJoined, Info}:
		return "joined"
	case class{NodeRemoved, Info}:
		return was + " removed"
	case class{NodeFailed, Critical}:
		return "went down"
	case class{NodeFailed, OK}:
		return "came back"
	case class{NodeMaintenance, Planned}, class{Maintenance, Planned}:
		return "entered maintenance mode"
	case class{NodeMaintenance, OK}, class{Maintenance, OK}:
		return "left maintenance mode"
	case class{NodeDrain, Planned}, class{Drain, Planned}:
		return was + " drained"
	case class{NodeDrain, OK}, class{Drain, OK}:
		return was + " undrained"
	case class{NodeCheck, Critical}, class{Check, Critical}:
		return "failed " + check
	case class{NodeCheck, Warning}, class{Check, Warning}:
		if e.unknownStatus != "" {
			return fmt.Sprintf(`got the unknown status "%s" from %s`, e.unknownStatus, check)
		}
		return "got a warning from " + check
	case class{NodeCheck, OK}, class{Check, OK}:
		return "passed " + check
	case class{Policy, Info}:
		return "changed"
	}
	return was + " " + string(e.kind) // registered, updated or deregistered
}

func checkPhrase(name string, mixed bool) string {
	if mixed {
		return `checks such as "` + name + `"`
	}
	return `check "` + name + `"`
}

// truncate truncates a string to at most maxText bytes, including a trailing "...". It does not
// split a UTF-8 character.
func truncate(s string) string {
	if len(s) <= maxText {
		return s
	}
	const ellipsis = "..."
	return wording.ShortenBytes(s, maxText-len(ellipsis), ellipsis)
}
