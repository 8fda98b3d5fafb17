"""TLS, logins, ACLs and quotas."""
