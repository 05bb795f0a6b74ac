using System.Net.Security;
using System.Security.Authentication;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Microsoft.AspNetCore.Server.Kestrel.Https;
using Microsoft.Extensions.Logging;

namespace Cairn.Daemons.Certificates;

/// <summary>
/// The certificate with which a service serves HTTPS. A background loop reads the files, and switches to new contents
/// once a trial handshake has succeeded with them. A connection only reads the result, so it never waits for a file.
/// </summary>
public sealed partial class ServerCertificate
{
    /// <summary>OpenSSL's own minimum depends on the host's configuration.</summary>
    private const int MinRsaBits = 2048;

    /// <summary>The files are polled, because that works however they are replaced.</summary>
    private static readonly TimeSpan PollInterval = TimeSpan.FromSeconds(1);

    private readonly string _keyPath;
    private readonly ILogger _logger;
    private volatile SslStreamCertificateContext _context = null!;
    private volatile string? _problem;

    /// <summary>The contents that were last accepted or rejected, or null if the files could not be read.</summary>
    private PemContents? _lastContents;

    private ServerCertificate(string certificatePath, string keyPath, ILogger logger)
    {
        CertificatePath = certificatePath;
        _keyPath = keyPath;
        _logger = logger;
    }

    public string CertificatePath { get; }

    /// <summary>The time at which the certificate in use expires.</summary>
    public DateTimeOffset Expiry => _context.TargetCertificate.NotAfter.ToUniversalTime();

    /// <summary>The reason why the present contents of the files are not in use, or null if they are.</summary>
    public string? Problem => _problem;

    /// <summary>The TLS settings for Kestrel.</summary>
    public TlsHandshakeCallbackOptions Tls =>
        new() { OnConnection = _ => ValueTask.FromResult(CreateServerOptions(_context)) };

    /// <param name="certificatePath">A PEM file with the certificate and its chain.</param>
    /// <param name="keyPath">A PEM file with the key. It may be the same file.</param>
    /// <exception cref="IOException">The files cannot be used.</exception>
    public static async Task<ServerCertificate> LoadAsync(string certificatePath, string keyPath, ILogger logger)
    {
        ServerCertificate certificate = new(certificatePath, keyPath, logger);
        PemContents contents = certificate.ReadFiles();
        certificate._lastContents = contents;
        await certificate.SwitchToAsync(contents);
        return certificate;
    }

    /// <summary>Follows changes of the files until canceled.</summary>
    public async Task RunAsync(TimeProvider time, CancellationToken stopping)
    {
        using PeriodicTimer timer = new(PollInterval, time);
        while (await timer.WaitForNextTickAsync(stopping))
        {
            await ReloadAsync();
        }
    }

    /// <summary>Switches to the contents of the files if they are new and usable, and updates the problem.</summary>
    internal async Task ReloadAsync()
    {
        try
        {
            await SwitchIfFilesChangedAsync();
        }
        catch (IOException e)
        {
            // A missing file fails at every poll, so a problem is logged only when it changes.
            string problem = $"{e.Message}; the previous certificate remains in use";
            if (problem != _problem)
            {
                _problem = problem;
                LogReloadFailed(_logger, e.Message);
            }
        }
    }

    [LoggerMessage(7005, LogLevel.Information, "loaded the certificate of {Subject}, which expires at {Expiry:u}")]
    private static partial void LogLoaded(ILogger logger, string subject, DateTimeOffset expiry);

    [LoggerMessage(
        7007,
        LogLevel.Warning,
        "cannot reload the certificate: {Reason}; the previous one remains in use until the files are corrected"
    )]
    private static partial void LogReloadFailed(ILogger logger, string reason);

    private static SslServerAuthenticationOptions CreateServerOptions(SslStreamCertificateContext context) =>
        new() { ServerCertificateContext = context };

    private static SslStreamCertificateContext Parse(PemContents contents)
    {
        X509Certificate2 leaf = X509Certificate2.CreateFromPem(contents.Certificate, contents.Key);
        using RSA? rsa = leaf.GetRSAPublicKey();
        if (rsa is not null && rsa.KeySize < MinRsaBits)
        {
            throw new CryptographicException(
                $"the RSA key has only {rsa.KeySize} bits, but needs at least {MinRsaBits}"
            );
        }

        X509Certificate2Collection chain = [];
        chain.ImportFromPem(contents.Certificate);
        return SslStreamCertificateContext.Create(leaf, chain, offline: true);
    }

    /// <exception cref="IOException">A file cannot be read.</exception>
    private PemContents ReadFiles()
    {
        try
        {
            return new PemContents(File.ReadAllText(CertificatePath), File.ReadAllText(_keyPath));
        }
        catch (Exception e) when (e is UnauthorizedAccessException or ArgumentException)
        {
            throw CreateReadError(e);
        }
    }

    /// <exception cref="IOException">A file cannot be read, or its new contents cannot be used.</exception>
    private async Task SwitchIfFilesChangedAsync()
    {
        PemContents? previous = _lastContents;

        // If this read fails, the next contents count as new even if they are the same, and so can clear the problem.
        _lastContents = null;
        PemContents contents = ReadFiles();
        _lastContents = contents;

        if (contents != previous)
        {
            await SwitchToAsync(contents);
            _problem = null;
        }
    }

    /// <exception cref="IOException">The contents cannot be used.</exception>
    private async Task SwitchToAsync(PemContents contents)
    {
        SslStreamCertificateContext context;
        try
        {
            context = Parse(contents);
            await TrialHandshake.RunAsync(CreateServerOptions(context));
        }
        catch (Exception e) when (e is CryptographicException or ArgumentException or NotSupportedException)
        {
            throw CreateReadError(e);
        }
        catch (AuthenticationException e)
        {
            throw new IOException(
                $"a TLS handshake with the certificate in {CertificatePath} fails ({e.Message.TrimEnd('.')}); "
                    + "use an RSA or P-256 key, and a chain that is signed with SHA-256",
                e
            );
        }

        _context = context;
        LogLoaded(_logger, context.TargetCertificate.Subject, Expiry);
    }

    private IOException CreateReadError(Exception cause)
    {
        string files = CertificatePath == _keyPath ? CertificatePath : $"{CertificatePath} and {_keyPath}";
        string reason = cause.Message.TrimEnd('.');
        return new IOException($"cannot read a certificate and its key in PEM format from {files}: {reason}", cause);
    }

    private sealed record PemContents(string Certificate, string Key);
}
