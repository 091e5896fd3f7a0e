package storageversion

import (
	"net/url"
	"slices"
	"strings"

	"github.com/keelson-dev/keelson/apiserver/kind"
	"github.com/keelson-dev/keelson/store"
)

// urlPrefix begins the entry of store.Config.ClientURLs that has a member's kinds. Members of every release replicate that list and
// replace it at each start, so the entry is known while its member is down, and disappears when the member is rolled back or removed.
const urlPrefix = "keelson://kinds?"

// Member is what another member has published about one kind.
type Member struct {
	Name string

	// Versions are the apiVersions that it reads, beginning with the one that it declares. It is empty for a silent member.
	Versions []string
}

func (m Member) silent() bool { return len(m.Versions) == 0 }

// URL returns the entry that publishes the application's kinds, which must come from a kind.Set.
func URL(kinds []*kind.Kind) string {
	query := url.Values{}
	for _, k := range kinds {
		versions := []string{k.Stored().APIVersion()}
		for _, former := range k.Stored().Former {
			versions = append(versions, former.APIVersion())
		}
		query[k.Stored().String()] = versions
	}
	return urlPrefix + query.Encode()
}

// Published returns a member's entry, or "" if it has none.
func Published(m store.MemberStatus) string {
	at := slices.IndexFunc(m.ClientURLs, func(entry string) bool { return strings.HasPrefix(entry, urlPrefix) })
	if at < 0 {
		return ""
	}
	return m.ClientURLs[at]
}

// Others returns the other members that may have a kind, given in its declared version. It omits those that have never started,
// because they check what is stored when they do.
func Others(status store.Status, k *kind.Kind) (others []Member) {
	for _, m := range status.Members {
		if m.Name == status.Name || m.Version == 0 {
			continue
		}
		entry := Published(m)
		query, _ := url.ParseQuery(strings.TrimPrefix(entry, urlPrefix)) // URL has encoded it
		if versions := query[k.String()]; entry == "" || len(versions) > 0 {
			others = append(others, Member{Name: m.Name, Versions: versions})
		}
	}
	return others
}
