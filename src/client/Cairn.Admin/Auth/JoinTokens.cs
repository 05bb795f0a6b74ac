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
using Cairn.Maps.Auth;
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
    /// <param name="parent">A token without which the new one is invalid.</param>
    public static async Task<Token> CreateAsync(
        MonitorConnection monitors,
        CertificateRequest request,
        TimeSpan lifetime,
        CancellationToken cancellationToken,
        bool isIssue = false,
        Token? parent = null
    )
    {
        CairnConfig config = monitors.Config;
        OsdMap map = await monitors.GetMapAsync(cancellationToken);
        ByteString secret = ByteString.CopyFrom(RandomNumberGenerator.GetBytes(SecretBytes));
        ByteString claim = new Claim
        {
            Secret = secret,
            Entity = $"{request.Entity}",
            Hosts = { request.Hosts },
        }.ToByteString();
        AuthCreateToken create = new()
        {
            Token = new()
            {
                TokenHash = ByteString.CopyFrom(SHA256.HashData(claim.Span)),
                Entity = $"{request.Entity}",
                Hosts = { request.Hosts },
                KeepExisting = request.KeepOld,
                ParentHash = parent is null
                    ? ByteString.Empty
                    : ByteString.CopyFrom(SHA256.HashData(parent.Claim.Span)),
            },
            DurationMs = (ulong)lifetime.TotalMilliseconds,
            Confirm = request.Confirm,
            IsIssue = isIssue,
        };
        CommandResult result = await monitors.ExecuteCommandAsync(
            new() { AuthCreateToken = create },
            cancellationToken
        );
        return new Token
        {
            Claim = claim,
            Epoch = result.Epoch,
            Fsid = ByteString.CopyFrom(config.Fsid.ToByteArray(bigEndian: true)),
            Monitors =
            {
                map.Monitors.Version > 0
                    ? map.Monitors.Members.Select(m => m.Address)
                    : config.MonitorHosts.Select(h => $"{h}"),
            },
            TrustedCas = { monitors.Identity.TrustedCas.Encode() },
            MsMode = Encryption.EncryptionAdmin.GetMode(monitors, map),
        };
    }

    /// <summary>Withdraws a token, with those that depend on it. It is not an error if the token has expired.</summary>
    public static Task WithdrawAsync(MonitorConnection monitors, Token token, CancellationToken cancellationToken)
    {
        AuthRevokeOne revoke = new()
        {
            Entity = $"{GetEntity(token.Claim)}",
            TokenId = CredentialIds.FromHash(SHA256.HashData(token.Claim.Span)),
        };
        return monitors.SubmitAsync(new() { AuthRevokeOne = revoke }, cancellationToken);
    }

    public static async Task<JoinResult> JoinAsync(
        string text,
        string configFile,
        string? expected,
        string? directory,
        CancellationToken cancellationToken
    )
    {
        Token token = ParseToken(text);
        EntityName entity = GetEntity(token.Claim);
        if (expected is not null && expected != $"{entity}")
        {
            throw new AdminException(
                ErrorCode.TokenInvalid,
                $"this token is for {entity}, not for {expected}; this attempt has not used it"
            );
        }

        Guid fsid = new(token.Fsid.Span, bigEndian: true);
        string path = Path.GetFullPath(configFile);
        if (!File.Exists(path))
        {
            Directory.CreateDirectory(Path.GetDirectoryName(path)!);
            PemFile.Replace(path, FormatConfigFile(token, fsid), isSecret: false);
        }

        CairnConfig config = KnownOptions.LoadConfig(path, $"{entity}");
        if (config.Fsid != fsid)
        {
            throw new AdminException(
                ErrorCode.WrongCluster,
                $"{path} belongs to cluster {config.Fsid}, but the token is for cluster {fsid}; use --conf to specify another file"
            );
        }

        List<EntityName> redeemed = await RedeemAsync(
            token,
            directory ??= config.TlsDirectory,
            TimeProvider.System,
            cancellationToken
        );
        return new JoinResult($"{config.Entity}", directory, [.. redeemed.SkipLast(1).Select(static e => $"{e}")]);
    }

    /// <summary>Redeems a token, and writes the keys, their certificates and ca.crt to the directory.</summary>
    /// <returns>The entities that have new keys. The token's own is the last.</returns>
    public static async Task<List<EntityName>> RedeemAsync(
        Token token,
        string directory,
        TimeProvider time,
        CancellationToken cancellationToken
    )
    {
        List<EntityName> redeemed = [];
        string GetPendingPath(ByteString claim) => Path.Combine(directory, $"{GetEntity(claim)}.pending");
        Directory.CreateDirectory(directory);

        // The claims of a host's daemons are valid only until its own is redeemed.
        foreach (ByteString claim in token.DaemonClaims.Append(token.Claim))
        {
            // Write the key before redeeming the token. That way an unwritable directory does not use up the token, and
            // the command can be repeated after an interruption: the monitors accept the same claim again for the same
            // key.
            using ECDsa key = ClusterCa.GenerateKey();
            if (File.Exists(GetPendingPath(claim)))
            {
                key.ImportFromPem(await File.ReadAllTextAsync(GetPendingPath(claim), cancellationToken));
            }
            else
            {
                PemFile.Replace(GetPendingPath(claim), key.ExportPkcs8PrivateKeyPem(), isSecret: true);
            }

            try
            {
                (X509Certificate2 certificate, TrustedCas trustedCas) = await CertificateClient.RedeemJoinTokenAsync(
                    new Token(token) { Claim = claim },
                    new PublicKey(key),
                    time,
                    cancellationToken
                );
                PemFile.WriteTrustedCas(directory, trustedCas);
                PemFile.WriteIdentity(directory, GetEntity(claim), key, certificate);
                redeemed.Add(GetEntity(claim));
            }
            catch (MonitorException e) when (e.Code == ErrorCode.InUse && claim != token.Claim)
            {
                // The OSD was only restarting when the token was created, so it has not lost its key.
            }
        }

        Array.ForEach(GetClaims(token), claim => File.Delete(GetPendingPath(claim)));
        return redeemed;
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
            Array.ForEach(GetClaims(token), static claim => GetEntity(claim));
            return
                token is { Fsid.Length: FsidBytes, Monitors.Count: > 0, MsMode: "crc" or "secure" }
                && token.Monitors.All(static m => HostPort.TryParse(m, out _))
                ? token
                : throw new FormatException();
        }
        catch (Exception e) when (e is FormatException or InvalidProtocolBufferException or CryptographicException)
        {
            throw new AdminException(
                ErrorCode.Usage,
                $"invalid or incomplete token: expected a string without spaces that starts with '{Prefix}'"
            );
        }
    }

    private static ByteString[] GetClaims(Token token) => [token.Claim, .. token.DaemonClaims];

    private static EntityName GetEntity(ByteString claim) => EntityName.Parse(Claim.Parser.ParseFrom(claim).Entity);

    private static string FormatConfigFile(Token token, Guid fsid) =>
        $"""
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
