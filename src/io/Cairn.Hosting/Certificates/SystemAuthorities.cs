using Cairn.Linux;

namespace Cairn.Hosting.Certificates;

/// <summary>
/// The authorities that the system trusts. A cluster has its own, but .NET reads all of the system's, some 140, with the first certificate
/// that it verifies: half the time that a command takes.
/// </summary>
public static class SystemAuthorities
{
    /// <summary>
    /// Has this process, and those that it starts, trust none of them. For programs that talk to clusters only, before anything else.
    /// </summary>
    /// <remarks>
    /// This uses OpenSSL's environment variables, which .NET gets from the C library. Its own <see cref="Environment"/> is only a copy.
    /// </remarks>
    public static void TrustNone()
    {
        _ = Libc.setenv("SSL_CERT_DIR", "/dev/null", overwrite: 1);
        _ = Libc.setenv("SSL_CERT_FILE", "/dev/null", overwrite: 1);
    }
}
