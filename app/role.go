package app

import (
	"slices"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/internal/assembly"
)

// RolePart is a ClusterRole. Create it with [Role].
type RolePart struct {
	holder
	role assembly.Role
}

// Role declares a ClusterRole, whose rules are derived from kinds. A RoleBinding grants it to a tenant in one namespace, and
// [RolePart.ForUsers] and similar methods grant it in all namespaces.
//
// The server applies it as a part of Config.Manifest, so a permission that a release of the application removes is revoked.
func Role(name string) RolePart { return RolePart{role: assembly.Role{Name: name}}.held() }

// CanRead permits getting, listing and watching all objects of these kinds. For Secrets, a role with subjects needs
// [RolePart.CanReadSubset] instead, since those of all namespaces include the tokens with which machines join.
func (p RolePart) CanRead(kinds ...kind.AnyType) RolePart { return p.grant(assembly.Read, kinds) }

// Subset selects some objects of a kind, in the ways that RBAC can enforce. It needs a Namespace, Names or both.
//
// RBAC cannot select by label. Put objects whose names are not known in advance into a namespace of their own.
type Subset struct {
	// Namespace is the only namespace of the objects. It must exist or be in Config.Manifest, or the server does not start. Empty means
	// all, including kube-system.
	Namespace string

	// Names are the exact names of the objects. Nil means all.
	Names []string
}

// CanReadSubset permits getting, listing and watching some objects of a kind. With Names, a list or a watch must select one of them, with
// the field selector metadata.name=NAME.
//
// With a Namespace, the permission is in a Role and a RoleBinding in that namespace, which have the role's name. Only the subjects of
// [RolePart.ForUsers] and similar methods get it, so the role needs one of those, and cannot be aggregated.
func (p RolePart) CanReadSubset(t kind.AnyType, subset Subset) RolePart {
	grant := assembly.Grant{Kind: kindOf(t), Access: assembly.ReadSubset, Namespace: subset.Namespace, Names: slices.Clone(subset.Names)}
	p.role.Grants = append(slices.Clip(p.role.Grants), grant)
	return p.held()
}

// CanEdit permits reading, creating, changing, scaling and deleting objects, but not writing their status.
//
// A user who can edit units or sets can run code on the agents, and get the Secrets of the namespace through it.
func (p RolePart) CanEdit(kinds ...kind.AnyType) RolePart { return p.grant(assembly.Edit, kinds) }

// CanReadLogs permits reading units, their sets and their logs.
func (p RolePart) CanReadLogs(units ...kind.AnyType) RolePart { return p.grant(assembly.Logs, units) }

// CanExec permits reading units and their sets, and running commands in the units.
func (p RolePart) CanExec(units ...kind.AnyType) RolePart { return p.grant(assembly.Exec, units) }

// CanDial permits reading units and their sets, and connecting to the units' ports, as a gateway and the port-forward command do.
func (p RolePart) CanDial(units ...kind.AnyType) RolePart { return p.grant(assembly.Dial, units) }

// CanAccess permits any verbs, such as explain, on a kind or on one of its subresources, such as status or that of a kind.Handler.
// An empty subresource means the objects themselves.
func (p RolePart) CanAccess(t kind.AnyType, subresource string, verbs ...string) RolePart {
	return p.grant(assembly.Access{Method: "CanAccess", Subresource: subresource, Verbs: slices.Clone(verbs)}, []kind.AnyType{t})
}

// ForUsers grants the role to users in all namespaces, through a ClusterRoleBinding with the role's name.
func (p RolePart) ForUsers(names ...string) RolePart {
	p.role.Users = slices.Concat(p.role.Users, names)
	return p.held()
}

// ForGroups is ForUsers for groups.
func (p RolePart) ForGroups(names ...string) RolePart {
	p.role.Groups = slices.Concat(p.role.Groups, names)
	return p.held()
}

// ForAgents is ForUsers for all agents of a kind.
func (p RolePart) ForAgents(agents kind.AnyType) RolePart {
	p.role.Agents = append(slices.Clip(p.role.Agents), kindOf(agents))
	return p.held()
}

// AggregateTo adds the role's permissions to a default role: "view", "edit" or "admin". Each of these includes those before it.
func (p RolePart) AggregateTo(role string) RolePart {
	p.role.AggregateTo = append(slices.Clip(p.role.AggregateTo), role)
	return p.held()
}

// Kinds implements Part. A role adds no kinds: it refers to kinds that are served anyway.
func (p RolePart) Kinds() []*kind.Kind { return nil }

func (p RolePart) grant(access assembly.Access, kinds []kind.AnyType) RolePart {
	p.role.Grants = slices.Clip(p.role.Grants)
	for _, t := range kinds {
		p.role.Grants = append(p.role.Grants, assembly.Grant{Kind: kindOf(t), Access: access})
	}
	return p.held()
}

func (p RolePart) held() RolePart {
	p.holder = assembly.Hold(p.role)
	return p
}
