using Cairn.Linux;

namespace Cairn.Hosting.Certificates;

/// <summary>
/// The system's trusted CAs. A cluster has its own CA, but .NET loads all of the system's CAs (about 140) when it
/// verifies its first certificate, which takes half the run time of a command.
/// </summary>
public static class SystemTrustStore
{
    /// <summary>
    /// Makes this process and its children trust none of the system's CAs. Executables that connect only to clusters
    /// call this first.
    /// </summary>
    /// <remarks>
    /// This uses OpenSSL's environment variables, which .NET gets from the C library. Its own <see cref="Environment"/>
    /// is only a copy.
    /// </remarks>
    public static void Disable()
    {
        _ = Libc.setenv("SSL_CERT_DIR", "/dev/null", overwrite: 1);
        _ = Libc.setenv("SSL_CERT_FILE", "/dev/null", overwrite: 1);
    }
}
