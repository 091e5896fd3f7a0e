package s3backup

// SecretVariables returns the environment variables from which the AWS SDK takes credentials. It reads them once, when its configuration
// is loaded, so the server of package cli removes them from its environment, and no child process inherits them.
func (*Storage) SecretVariables() []string {
	return []string{"AWS_ACCESS_KEY_ID", "AWS_ACCESS_KEY", "AWS_SECRET_ACCESS_KEY", "AWS_SECRET_KEY", "AWS_SESSION_TOKEN"}
}
