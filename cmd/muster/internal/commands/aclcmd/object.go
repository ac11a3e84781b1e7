package aclcmd

import (
	"errors"
	"flag"
	"fmt"

	"github.com/hashicorp/consul/api"

	"github.com/muster-sd/muster/cmd/muster/internal/cli"
)

// Policies, roles, methods and binding rules are listed, read and deleted in the same way.

// reference identifies an ACL object by ID or name.
type reference[T any] struct {
	kind     string
	id, name string
	// byID and byName read one object. Either function is nil if this kind of object cannot be
	// looked up that way. For a missing object, they return nil or an error.
	byID, byName func(*api.ACL, string, *api.QueryOptions) (*T, *api.QueryMeta, error)
	ids          func(*api.ACL, *api.QueryOptions) func() ([]string, error)
}

func (r *reference[T]) Define(flags *flag.FlagSet) {
	if r.byID != nil {
		flags.StringVar(&r.id, "id", "", "The `ID` of the "+r.kind+", or a unique prefix.")
	}
	if r.byName != nil {
		flags.StringVar(&r.name, "name", "", "The `name` of the "+r.kind+".")
	}
}

// read fetches the referenced object.
func (r *reference[T]) read(client *api.Client, q *api.QueryOptions) (*T, error) {
	read, name := r.byName, r.name
	switch {
	case r.id != "":
		id, err := expandID(r.kind, r.id, r.ids(client.ACL(), q))
		if err != nil {
			return nil, err
		}
		read, name = r.byID, id
	case r.name != "":
	case r.byID == nil:
		return nil, fmt.Errorf("specify the %s with -name", r.kind)
	case r.byName == nil:
		return nil, fmt.Errorf("specify the %s with -id", r.kind)
	default:
		return nil, fmt.Errorf("specify the %s with -id or -name", r.kind)
	}
	found, _, err := read(client.ACL(), name, q)
	if err == nil && found == nil {
		err = errors.New("not found")
	}
	if err != nil {
		return nil, fmt.Errorf("cannot read the %s %q: %w", r.kind, name, err)
	}
	return found, nil
}

// readRunner prints one ACL object.
type readRunner[T any] struct {
	aclFlags
	one      *reference[T]
	show     func(*printer, *T)
	warnings func(*T) []string // returns warnings about the object; may be nil
}

func (r *readRunner[T]) Define(flags *flag.FlagSet) {
	r.aclFlags.Define(flags)
	r.one.Define(flags)
}

func (r *readRunner[T]) Run(streams cli.Streams, client *api.Client, _ []string) error {
	found, err := r.one.read(client, r.QueryOptions())
	if err != nil {
		return err
	}
	if r.warnings != nil {
		printWarnings(streams, r.warnings(found))
	}
	return r.print(streams.Out, found, func(s *printer) { r.show(s, found) })
}

// listRunner prints all ACL objects of one kind.
type listRunner[T any] struct {
	aclFlags
	kinds string
	list  func(*api.ACL, *api.QueryOptions) ([]T, *api.QueryMeta, error)
	title func(T) string
	show  func(*printer, T)
}

func (r *listRunner[T]) Run(streams cli.Streams, client *api.Client, _ []string) error {
	found, _, err := r.list(client.ACL(), r.QueryOptions())
	if err != nil {
		return fmt.Errorf("cannot list the %s: %w", r.kinds, err)
	}
	return r.print(streams.Out, found, func(s *printer) {
		for _, one := range found {
			r.show(s.section(r.title(one)), one)
		}
	})
}

// deleteRunner deletes one ACL object.
type deleteRunner[T any] struct {
	cli.Connection
	one    *reference[T]
	title  string // the kind of object for messages, such as "Policy"
	id     func(*T) string
	remove func(*api.ACL, string, *api.WriteOptions) (*api.WriteMeta, error)
}

func (r *deleteRunner[T]) Define(flags *flag.FlagSet) {
	r.DefineServer(flags)
	r.one.Define(flags)
}

func (r *deleteRunner[T]) Run(streams cli.Streams, client *api.Client, _ []string) error {
	found, err := r.one.read(client, r.QueryOptions())
	if err != nil {
		return err
	}
	streams.Caution(lockoutWarning(client, found, true))
	id := r.id(found)
	if _, err := r.remove(client.ACL(), id, nil); err != nil {
		return fmt.Errorf("cannot delete the %s %q: %w", r.one.kind, id, err)
	}
	fmt.Fprintf(streams.Out, "%s %q deleted successfully\n", r.title, id)
	return nil
}
