// Package clusterpki manages the keys and certificates of a control plane: the cluster CA, the front proxy CA, the
// certificates issued from them, the service account signing keys, and the key that encrypts the store's files.
//
// Both CAs and the signing keys are kept in the store below /keelson/authority/, out of the API's reach, so that all
// members share them and a snapshot contains them. The cluster CA is also kept in the directory pki as ca.crt and ca.key.
// Either copy restores the other. If they differ, the files win on a single control plane, which is how users supply
// their own CA, and the store wins on a member. A cluster that had a CA never gets a new one by itself.
//
// A rotation has three steps, each one transaction: trust a second CA, issue from it, and retire the first. The old CA
// cross-signs the new one, so clients that know only the old one keep verifying the control plane. A revocation gives a
// user a new random generation, which must begin the serial number of that user's certificates from then on.
//
// The CAs created here are valid from 1970 and for ten certificate lifetimes from a plausible date, so a wrong clock at the
// first start does no lasting harm. Other certificates are issued again when they are not valid at the current time.
package clusterpki
