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

    private readonly string[] _paths;
    private readonly ILogger _logger;
    private readonly Lock _gate = new();
    private string[] _texts = [];
    private string? _problem;
    private SslStreamCertificateContext _context = null!;

    /// <exception cref="IOException">The files cannot be used.</exception>
    public ServerCertificate(string certificatePath, string keyPath, ILogger logger)
    {
        (_paths, _logger) = ([certificatePath, keyPath], logger);
        Load();
    }

    /// <summary>The TLS settings for Kestrel.</summary>
    public TlsHandshakeCallbackOptions Tls =>
        new() { OnConnection = _ => new(new SslServerAuthenticationOptions { ServerCertificateContext = Get() }) };

    /// <summary>
    /// Reading two small files costs far less than the handshake, and works however they are replaced.
    /// </summary>
    private SslStreamCertificateContext Get()
    {
        lock (_gate)
        {
            try
            {
                Load();
                _problem = null;
            }
            catch (IOException e)
            {
                if (_problem != e.Message)
                {
                    LogReloadFailed(_logger, _problem = e.Message);
                }
            }

            return _context;
        }
    }

    /// <returns>Null if the files are usable, and do not expire within a week.</returns>
    public string? FindProblem(DateTimeOffset now)
    {
        DateTime expiry = Get().TargetCertificate.NotAfter.ToUniversalTime();
        return _problem
            ?? (
                expiry < now.AddDays(7)
                    ? $"the certificate in {_paths[0]} is valid only until {expiry:u}; replace it"
                    : null
            );
    }

    [LoggerMessage(7005, LogLevel.Information, "loaded the certificate of {Subject}, which expires at {Expiry:u}")]
    private static partial void LogLoaded(ILogger logger, string subject, DateTime expiry);

    [LoggerMessage(7007, LogLevel.Warning, "cannot reload the certificate: {Reason}; it will be retried")]
    private static partial void LogReloadFailed(ILogger logger, string reason);

    private void Load()
    {
        try
        {
            string[] texts = Array.ConvertAll(_paths, File.ReadAllText);
            if (!texts.SequenceEqual(_texts))
            {
                X509Certificate2 leaf = X509Certificate2.CreateFromPem(texts[0], texts[1]);
                using RSA? rsa = leaf.GetRSAPublicKey();
                if (rsa?.KeySize < MinRsaBits)
                {
                    throw new CryptographicException(
                        $"the RSA key has only {rsa.KeySize} bits, but needs at least {MinRsaBits}"
                    );
                }

                X509Certificate2Collection chain = [];
                chain.ImportFromPem(texts[0]);
                (_context, _texts) = (SslStreamCertificateContext.Create(leaf, chain, offline: true), texts);
                LogLoaded(_logger, leaf.Subject, leaf.NotAfter.ToUniversalTime());
            }
        }
        catch (Exception e) when (e is CryptographicException or ArgumentException or UnauthorizedAccessException)
        {
            string files = string.Join(" and ", _paths.Distinct());
            throw new IOException(
                $"cannot read a certificate and its key in PEM format from {files}: {e.Message.TrimEnd('.')}",
                e
            );
        }
    }
}
