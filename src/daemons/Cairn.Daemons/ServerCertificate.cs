using System.Net.Security;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Microsoft.AspNetCore.Server.Kestrel.Https;
using Microsoft.Extensions.Logging;

namespace Cairn.Daemons;

/// <summary>
/// The operator's certificate. New connections use the files' new contents as soon as the certificate and the key
/// match.
/// </summary>
public sealed partial class ServerCertificate
{
    /// <summary>OpenSSL loads a shorter key, but then fails every handshake.</summary>
    private const int MinRsaBits = 2048;

    private static readonly TimeSpan ExpiryWarningPeriod = TimeSpan.FromDays(7);

    private readonly string _certificatePath;
    private readonly string _keyPath;
    private readonly ILogger _logger;
    private readonly Lock _gate = new();
    private string? _loadedCertificatePem;
    private string? _loadedKeyPem;

    /// <summary>The reason why the last reload failed, or null if it succeeded.</summary>
    private string? _problem;
    private SslStreamCertificateContext _context = null!;

    /// <exception cref="IOException">The files cannot be used.</exception>
    public ServerCertificate(string certificatePath, string keyPath, ILogger logger)
    {
        _certificatePath = certificatePath;
        _keyPath = keyPath;
        _logger = logger;
        LoadIfChanged();
    }

    /// <summary>The TLS settings for Kestrel.</summary>
    public TlsHandshakeCallbackOptions Tls =>
        new() { OnConnection = _ => ValueTask.FromResult(CreateConnectionOptions()) };

    /// <summary>Describes what the operator has to fix.</summary>
    /// <returns>Null if the files are usable, and the certificate does not expire within a week.</returns>
    public string? FindProblem(DateTimeOffset now)
    {
        DateTime expiry = GetCurrent().TargetCertificate.NotAfter.ToUniversalTime();
        string? reloadProblem = _problem;
        if (reloadProblem is not null)
        {
            return reloadProblem;
        }

        if (expiry < now + ExpiryWarningPeriod)
        {
            return $"the certificate in {_certificatePath} is valid only until {expiry:u}; replace it";
        }

        return null;
    }

    [LoggerMessage(7005, LogLevel.Information, "loaded the certificate of {Subject}, which expires at {Expiry:u}")]
    private static partial void LogLoaded(ILogger logger, string subject, DateTime expiry);

    [LoggerMessage(7007, LogLevel.Warning, "cannot reload the certificate: {Reason}; it will be retried")]
    private static partial void LogReloadFailed(ILogger logger, string reason);

    private SslServerAuthenticationOptions CreateConnectionOptions() =>
        new() { ServerCertificateContext = GetCurrent() };

    /// <summary>Returns the certificate in the files, or the last usable one if the files cannot be used.</summary>
    /// <remarks>
    /// The files are read for each connection. Reading two small files costs far less than the handshake, and works
    /// however they are replaced.
    /// </remarks>
    private SslStreamCertificateContext GetCurrent()
    {
        lock (_gate)
        {
            try
            {
                LoadIfChanged();
                _problem = null;
            }
            catch (IOException e)
            {
                // Every connection retries the reload, so a problem is logged only when it changes.
                if (_problem != e.Message)
                {
                    _problem = e.Message;
                    LogReloadFailed(_logger, e.Message);
                }
            }

            return _context;
        }
    }

    /// <exception cref="IOException">The files cannot be used.</exception>
    private void LoadIfChanged()
    {
        try
        {
            string certificatePem = File.ReadAllText(_certificatePath);
            string keyPem = File.ReadAllText(_keyPath);
            if (certificatePem != _loadedCertificatePem || keyPem != _loadedKeyPem)
            {
                Load(certificatePem, keyPem);
            }
        }
        catch (Exception e) when (e is CryptographicException or ArgumentException or UnauthorizedAccessException)
        {
            string files = _certificatePath == _keyPath ? _certificatePath : $"{_certificatePath} and {_keyPath}";
            string reason = e.Message.TrimEnd('.');
            throw new IOException($"cannot read a certificate and its key in PEM format from {files}: {reason}", e);
        }
    }

    private void Load(string certificatePem, string keyPem)
    {
        X509Certificate2 leaf = X509Certificate2.CreateFromPem(certificatePem, keyPem);
        using RSA? rsa = leaf.GetRSAPublicKey();
        if (rsa is not null && rsa.KeySize < MinRsaBits)
        {
            throw new CryptographicException(
                $"the RSA key has only {rsa.KeySize} bits, but needs at least {MinRsaBits}"
            );
        }

        X509Certificate2Collection chain = [];
        chain.ImportFromPem(certificatePem);

        _context = SslStreamCertificateContext.Create(leaf, chain, offline: true);
        _loadedCertificatePem = certificatePem;
        _loadedKeyPem = keyPem;
        LogLoaded(_logger, leaf.Subject, leaf.NotAfter.ToUniversalTime());
    }
}
