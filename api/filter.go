package api

import (
	"encoding/json"
	"errors"

	"github.com/muster-sd/muster/internal/filter"
	"github.com/muster-sd/muster/internal/mvcc"
)

// readFiltered parses a request's read options and its filter parameter. See [readFilter].
func readFiltered[T any](c *call) (mvcc.ReadOptions, func(*T) bool, error) {
	o, err := c.readOptions()
	if err != nil {
		return o, nil, err
	}
	keep, err := readFilter[T](c)
	return o, keep, err
}

// readFilter compiles the filter parameter into a function that reports whether an element belongs
// in the response.
func readFilter[T any](c *call) (func(*T) bool, error) {
	expression, err := c.parseFilter()
	if err != nil {
		return nil, err
	}
	keep, err := filter.Compile[T](expression)
	return keep, filterError(err)
}

// parseFilter parses the filter parameter.
func (c *call) parseFilter() (filter.Expression, error) {
	expression, err := filter.Parse(c.value("filter"))
	if err == nil {
		err = expression.CheckCost()
		c.filterTags = append(expression.Requires("Service", "Tags"), expression.Requires("ServiceTags")...)
	}
	return expression, filterError(err)
}

// filterError gives an error of package filter the status that clients expect.
func filterError(err error) error {
	if limit, ok := errors.AsType[filter.LimitError](err); ok {
		return badRequest("%v", limit)
	}
	if err != nil {
		return badRequestAs500("%s%v", textFilterFailed, err)
	}
	return nil
}

// proxyShape lists the fields of an instance's proxy configuration that a filter expression can
// refer to.
type proxyShape struct {
	DestinationServiceName string
	DestinationServiceID   string
	LocalServiceAddress    string
	LocalServicePort       int
	LocalServiceSocketPath string
	Mode                   string
	MeshGateway            struct{ Mode string }
}

// Shape decodes the stored JSON of a proxy configuration, so that filter expressions can refer to
// its fields.
func (p proxy) Shape() any {
	var s proxyShape
	// Ignore errors: a field that cannot be decoded counts as unset.
	_ = json.Unmarshal(p, &s)
	return s
}
