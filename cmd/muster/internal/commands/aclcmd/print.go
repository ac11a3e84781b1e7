package aclcmd

import (
	"fmt"
	"io"
	"strings"
	"unicode"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// These constants are the widths of the label column in the output. Scripts depend on them.
const (
	tokenLabels = 18
	otherLabels = 14
)

// printer prints labeled values, one per line.
type printer struct {
	w      io.Writer
	meta   bool // whether to print hashes and indexes
	indent string
}

// line prints a label and its value.
func (s *printer) line(width int, label string, value any) {
	text := fmt.Sprintf("%s%-*s%s", s.indent, width, label+":", cli.Printable(fmt.Sprint(value)))
	fmt.Fprintln(s.w, strings.TrimRight(text, " "))
}

// metadata prints the hash and indexes if -meta is set.
func (s *printer) metadata(width int, hash []byte, created, modified uint64) {
	if !s.meta {
		return
	}
	if len(hash) > 0 {
		s.line(width, "Hash", fmt.Sprintf("%x", hash))
	}
	s.line(width, "Create Index", created)
	s.line(width, "Modify Index", modified)
}

// list prints a label and lines below it, or nothing if there are none.
func (s *printer) list(label string, lines []string) {
	if len(lines) == 0 {
		return
	}
	fmt.Fprintf(s.w, "%s%s:\n", s.indent, label)
	for _, line := range lines {
		fmt.Fprintf(s.w, "%s   %s\n", s.indent, cli.Printable(line))
	}
}

// text prints a label followed by multiline text.
func (s *printer) text(label, text string) {
	fmt.Fprintf(s.w, "%s%s:\n", s.indent, label)
	text = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) && r != '\n' && r != '\t' {
			return unicode.ReplacementChar
		}
		return r
	}, strings.TrimRight(strings.ReplaceAll(text, "\r\n", "\n"), "\n"))
	if text == "" {
		return
	}
	for line := range strings.SplitSeq(text, "\n") {
		fmt.Fprintln(s.w, s.indent+line)
	}
}

// section prints a heading and returns an indented printer.
func (s *printer) section(heading string) *printer {
	fmt.Fprintf(s.w, "%s%s:\n", s.indent, cli.Printable(heading))
	return &printer{w: s.w, meta: s.meta, indent: s.indent + "   "}
}

// grants prints linked policies, roles and identities.
func (s *printer) grants(g *grants) {
	s.list("Policies", linkLines(g.policies))
	s.list("Roles", linkLines(g.roles))
	var services, nodes, templates []string
	for _, i := range g.services {
		services = append(services, fmt.Sprintf("%s (Datacenters: %s)", i.ServiceName, datacenters(i.Datacenters)))
	}
	for _, i := range g.nodes {
		nodes = append(nodes, fmt.Sprintf("%s (Datacenter: %s)", i.NodeName, i.Datacenter))
	}
	for _, t := range g.templates {
		name := ""
		if t.TemplateVariables != nil && t.TemplateVariables.Name != "" {
			name = "Name: " + t.TemplateVariables.Name + ", "
		}
		templates = append(templates, fmt.Sprintf("%s (%sDatacenters: %s)", t.TemplateName, name, datacenters(t.Datacenters)))
	}
	s.list("Service Identities", services)
	s.list("Node Identities", nodes)
	s.list("Templated Policies", templates)
}

func linkLines(links []*api.ACLLink) []string {
	lines := make([]string, len(links))
	for i, l := range links {
		lines[i] = l.ID + " - " + l.Name
	}
	return lines
}

// datacenters formats a datacenter restriction.
func datacenters(names []string) string {
	if len(names) == 0 {
		return "all"
	}
	return strings.Join(names, ", ")
}
