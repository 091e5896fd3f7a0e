package clusterinfo

import (
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"maps"
	"strings"
	"time"

	corev1 "k8s.io/api/core/v1"
)

// signaturePrefix precedes the ID of the signing token in a key.
const signaturePrefix = "jws-kubeconfig-"

// signed returns the ConfigMap's data with a signature for each token that may sign now, and no other signature. until is when the first of
// those tokens expires; zero means never.
func signed(data map[string]string, secrets []*corev1.Secret, now time.Time) (out map[string]string, until time.Time) {
	out = maps.Clone(data)
	maps.DeleteFunc(out, func(key, _ string) bool { return strings.HasPrefix(key, signaturePrefix) })
	content, ok := data[Kubeconfig]
	if !ok {
		return out, until
	}
	for _, s := range secrets {
		id, secret := string(s.Data["token-id"]), s.Data["token-secret"]
		canSign := isToken(s) && s.DeletionTimestamp == nil && string(s.Data["usage-bootstrap-signing"]) == "true"
		if !canSign || s.Name != "bootstrap-token-"+id || len(secret) == 0 {
			continue
		}
		if text := string(s.Data["expiration"]); text != "" {
			end, err := time.Parse(time.RFC3339, text)
			if err != nil || !now.Before(end) {
				continue
			}
			if until.IsZero() || end.Before(until) {
				until = end
			}
		}
		out[signaturePrefix+id] = sign(content, id, secret)
	}
	return out, until
}

// sign returns a detached JSON Web Signature with HMAC-SHA256. kubeadm computes its own and compares the strings, so the header's exact
// bytes matter.
func sign(content, id string, secret []byte) string {
	enc := base64.RawURLEncoding
	header := enc.EncodeToString(fmt.Appendf(nil, `{"alg":"HS256","kid":%q}`, id))
	mac := hmac.New(sha256.New, secret)
	_, _ = mac.Write([]byte(header + "." + enc.EncodeToString([]byte(content)))) // never fails
	return header + ".." + enc.EncodeToString(mac.Sum(nil))
}
