// Package acl implements the ACL rule language, authorization decisions, and the table of
// tokens, policies, roles, auth methods and binding rules.
//
// [Parse] returns the rules of a policy, [Compile] combines the rules of a token into
// [Permissions], and [Permissions.Decide] authorizes a request and returns the deciding rule.
//
// The package is pure: no I/O, no clock, no goroutines.
package acl
