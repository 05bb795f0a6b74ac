using System.Buffers.Text;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Admin.Connection;
using Cairn.Client;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Certificates;
using Cairn.Hosting.Options;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Google.Protobuf;

namespace Cairn.Admin.Auth;

/// <summary>
/// A new host obtains its certificate with a one-line join token, so no key has to be copied.
/// </summary>
internal static class JoinTokens
{
    private const string Prefix = "cairn1.";
    private const int FsidBytes = 16;
    private const int SecretBytes = 32;

    public static string Format(Token token) => Prefix + Base64Url.EncodeToString(token.ToByteArray());

    /// <summary>Generates a random join token and registers it with the monitors.</summary>
    public static async Task<Token> CreateAsync(
        MonitorConnection monitors, CertificateRequest request, TimeSpan lifetime, CancellationToken cancellationToken,
        bool isIssue = false)
    {
        CairnConfig config = monitors.Config;
        OsdMap map = await monitors.GetMapAsync(cancellationToken);
        ByteString secret = ByteString.CopyFrom(RandomNumberGenerator.GetBytes(SecretBytes));
        ByteString claim = new Claim { Secret = secret, Entity = $"{request.Entity}", Hosts = { request.Hosts } }.ToByteString();
        AuthCreateToken create = new()
        {
            Token = new()
            {
                TokenHash = ByteString.CopyFrom(SHA256.HashData(claim.Span)),
                Entity = $"{request.Entity}",
                Hosts = { request.Hosts },
                KeepExisting = request.KeepOld,
            },
            DurationMs = (ulong)lifetime.TotalMilliseconds,
            Confirm = request.Confirm,
            IsIssue = isIssue,
        };
        CommandResult result = await monitors.ExecuteCommandAsync(new() { AuthCreateToken = create }, cancellationToken);
        return new Token
        {
            Claim = claim,
            Epoch = result.Epoch,
            Fsid = ByteString.CopyFrom(config.Fsid.ToByteArray(bigEndian: true)),
            Monitors = { map.Monitors.Version > 0 ? map.Monitors.Members.Select(m => m.Address) : config.MonitorHosts.Select(h => $"{h}") },
            TrustedCas = { monitors.Identity.TrustedCas.Encode() },
            MsMode = config.GetText("ms_mode"),
        };
    }

    public static async Task<CertificateFiles> JoinAsync(string text, string configFile, CancellationToken cancellationToken)
    {
        Token token = ParseToken(text);
        Guid fsid = new(token.Fsid.Span, bigEndian: true);
        string path = Path.GetFullPath(configFile);
        if (!File.Exists(path))
        {
            Directory.CreateDirectory(Path.GetDirectoryName(path)!);
            PemFile.Replace(path, FormatConfigFile(token, fsid), isSecret: false);
        }

        CairnConfig config = KnownOptions.LoadConfig(path, GetEntity(token).ToString());
        if (config.Fsid != fsid)
        {
            throw new AdminException(
                ErrorCode.WrongCluster,
                $"{path} belongs to cluster {config.Fsid}, but the token is for cluster {fsid}; use --conf to specify another file");
        }

        await RedeemAsync(token, config.TlsDirectory, TimeProvider.System, cancellationToken);
        return new CertificateFiles($"{config.Entity}", config.TlsDirectory);
    }

    /// <summary>Redeems a token, and writes the key, its certificate and ca.crt to the directory.</summary>
    public static async Task RedeemAsync(Token token, string directory, TimeProvider time, CancellationToken cancellationToken)
    {
        EntityName entity = GetEntity(token);
        Directory.CreateDirectory(directory);
        // Write the key before redeeming the token. That way an unwritable directory does not use up the token, and the command can be
        // repeated after a lost response: the monitors accept the same token again for the same key.
        string pending = Path.Combine(directory, $"{entity}.pending");
        using ECDsa key = ClusterCa.GenerateKey();
        if (File.Exists(pending))
        {
            key.ImportFromPem(await File.ReadAllTextAsync(pending, cancellationToken));
        }
        else
        {
            PemFile.Replace(pending, key.ExportPkcs8PrivateKeyPem(), isSecret: true);
        }

        (X509Certificate2 certificate, TrustedCas trustedCas) =
            await CertificateClient.RedeemJoinTokenAsync(token, key, time, cancellationToken);
        PemFile.WriteTrustedCas(directory, trustedCas);
        PemFile.WriteIdentity(directory, entity, key, certificate);
        File.Delete(pending);
    }

    private static Token ParseToken(string text)
    {
        try
        {
            ReadOnlySpan<char> trimmed = text.AsSpan().Trim();
            Token token = trimmed.StartsWith(Prefix, StringComparison.Ordinal)
                ? Messaging.Wire.Token.Parser.ParseFrom(Base64Url.DecodeFromChars(trimmed[Prefix.Length..]))
                : new Token();
            _ = TrustedCas.From(0, token.TrustedCas);
            _ = GetEntity(token);
            return token is { Fsid.Length: FsidBytes, Monitors.Count: > 0, MsMode: "crc" or "secure" }
                && token.Monitors.All(static m => HostPort.TryParse(m, out _))
                ? token
                : throw new FormatException();
        }
        catch (Exception e) when (e is FormatException or InvalidProtocolBufferException or CryptographicException)
        {
            throw new AdminException(
                ErrorCode.Usage, $"invalid or incomplete token: expected a string without spaces that starts with '{Prefix}'");
        }
    }

    private static EntityName GetEntity(Token token) => EntityName.Parse(Claim.Parser.ParseFrom(token.Claim).Entity);

    private static string FormatConfigFile(Token token, Guid fsid) => $"""
        [global]
        fsid = {fsid}
        mon_host = {string.Join(',', token.Monitors)}
        ms_mode = {token.MsMode}

        [mon]
        mon_data = /var/lib/cairn/mon/$name

        [osd]
        osd_data = /var/lib/cairn/osd/$name

        """;
}
