// Package oracle compares Keelson's answers with kube-apiserver's. Its test sends the requests of testdata/requests.txt to Keelson and compares the answers,
// field by field, with those that kube-apiserver 1.37 gave to the same requests, which are recorded in
// testdata/answers.json. The differences that are meant stand in differences.go, each with its reason.
//
//	go test ./oracle                                                # Keelson against the recorded answers
//	go test ./oracle -args -kube-apiserver PATH                     # against a real one, started from that file
//	go test ./oracle -args -kube-apiserver PATH -record             # and record its answers anew
//
// testdata/variations.txt is the same for thousands of objects that differ from a good one in one place each (TestVariations).
//
// testdata/admission.yaml has cases with webhooks and admission policies (TestAdmission). -record writes testdata/admission.json.
//
// testdata/cases holds the sequences on which compat/differential found a difference, each with kube-apiserver's answer (TestCases).
// They run against the envtest binary. Those in falsepasses.jsonl were written to pin what a test could otherwise pass falsely, such as
// a repeated write of an empty list; "-kube-apiserver PATH -record-cases falsepasses.jsonl" records their answers again.
// The package exports what that command shares with these tests: starting servers, running a [Sequence], and [Diff]. The
// differences that are intended in sequences are in intended.go, and match.go explains their fields.
//
// Differences that nobody wants and that are there all the same stand in testdata/open.txt. A new one fails the test, and so does one
// that is gone until -keep has written the file anew. -show REGEXP prints those of some requests. Those of the meant ones that users may notice are in
// docs/compatibility.md.
//
// # Rare differences
//
// These are in addition to the ones in differences.go, intended.go and at the top of testdata/admission.yaml.
// With the first three, a test can pass on Keelson and fail on Kubernetes.
//
//   - In CEL, an unchanged map list equals itself. In kube-apiserver it may not, if a key is a reserved word.
//   - It proxies to a node's loopback address, which kube-apiserver rejects.
//   - While conversion fails, it deletes a custom resource in a former storage version, and ends watches. kube-apiserver returns 500 for
//     the deletion, and keeps the watches open.
//   - It returns 410 as soon as history is compacted. kube-apiserver serves from its cache for a while.
//   - In the envtest binaries, a v1beta1 PodCertificateRequest needs stubPKCS10Request.
package oracle
