using System.Buffers.Text;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Certificates;
using Cairn.Hosting.Options;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Google.Protobuf;

namespace Cairn.Admin.Auth;

/// <summary>
/// Formats, withdraws and redeems the tokens that <see cref="JoinTokenFactory"/> creates. A new host obtains its
/// certificate with such a one-line token, so no key has to be copied.
/// </summary>
internal static class JoinTokens
{
    /// <summary>The suffix of a file with a key whose claim may have to be redeemed again.</summary>
    public const string PendingSuffix = ".pending";

    private const string Prefix = "cairn1.";
    private const int FsidBytes = 16;

    public static string Format(Token token) => Prefix + Base64Url.EncodeToString(token.ToByteArray());

    /// <summary>Warns if a token that is created now could not be redeemed.</summary>
    /// <remarks>
    /// The token is not refused. It works once the key is back, and health learns of that only some
    /// seconds later.
    /// </remarks>
    public static async Task WarnIfCaKeyIsMissingAsync(MonitorConnection monitors, CancellationToken cancellationToken)
    {
        HealthReport health;
        try
        {
            health = await monitors.CallAsync(
                static (m, call) => m.HealthAsync(new HealthRequest(), call),
                cancellationToken
            );
        }
        catch (AdminException e) when (e.Reason == ErrorCode.PermissionDenied)
        {
            // A client that issues the tokens of volume hosts need not be allowed to read health.
            return;
        }

        if (health.Checks.Any(static check => check.Code == "MON_CA_KEY_MISSING"))
        {
            monitors.Notify(
                "no monitor in the quorum has the CA key, so a token cannot be redeemed yet; first restore ca.key to "
                    + "the TLS directory of a monitor's host, and run 'cairn-bootstrap-mon --id NAME' there"
            );
        }
    }

    /// <summary>Withdraws a token, with those that depend on it. It is not an error if the token has expired.</summary>
    public static Task WithdrawAsync(MonitorConnection monitors, Token token, CancellationToken cancellationToken)
    {
        AuthRevokeOne revoke = new()
        {
            Entity = $"{GetEntity(token.Claim)}",
            TokenId = CredentialIds.FromHash(JoinClaims.Hash(token.Claim).Span),
        };
        return monitors.SubmitAsync(new() { AuthRevokeOne = revoke }, cancellationToken);
    }

    /// <summary>Redeems a token from its text, and creates the configuration file if it does not exist.</summary>
    /// <param name="expectedEntity">
    /// The entity that the token must be for, or null for any. A host's client also accepts a token for its monitor.
    /// </param>
    /// <param name="directory">The directory for the keys and certificates, or null for the configured one.</param>
    public static async Task<JoinResult> JoinAsync(
        string text,
        string configFile,
        string? expectedEntity,
        string? directory,
        CancellationToken cancellationToken
    )
    {
        JoinResult result = await RedeemAsync(text, configFile, expectedEntity, directory, cancellationToken);
        DeletePendingKeys(result.TlsDirectory, GetClaims(ParseToken(text)).Select(GetEntity));
        return result;
    }

    /// <summary>Deletes the keys that were saved for another attempt to redeem a token.</summary>
    private static void DeletePendingKeys(string directory, IEnumerable<EntityName> entities)
    {
        foreach (EntityName entity in entities)
        {
            File.Delete(GetPendingKeyPath(directory, $"{entity}"));
        }
    }

    /// <summary>
    /// Is like <see cref="JoinAsync"/>, but keeps the pending keys. The same token can then be redeemed again, until the
    /// caller has recorded the result.
    /// </summary>
    public static async Task<JoinResult> RedeemAsync(
        string text,
        string configFile,
        string? expectedEntity,
        string? directory,
        CancellationToken cancellationToken
    )
    {
        Token token = ParseToken(text);
        EntityName entity = GetEntity(token.Claim);
        if (entity.Type == EntityType.Monitor && expectedEntity == $"client.{entity.Id}")
        {
            entity = EntityName.Client(entity.Id);
            ThrowIfHostLacksKey(entity, configFile, directory);
        }

        if (expectedEntity is not null && expectedEntity != $"{entity}")
        {
            throw new AdminException(
                ErrorCode.TokenInvalid,
                $"this token is for {entity}, not for {expectedEntity}; this attempt has not used it"
            );
        }

        CairnConfig config = LoadOrCreateConfig(configFile, token, entity);
        directory ??= config.TlsDirectory;
        List<EntityName> redeemed = await RedeemClaimsAsync(token, directory, TimeProvider.System, cancellationToken);

        IEnumerable<string> daemons = redeemed.Where(e => e != entity).Select(static e => $"{e}");
        return new JoinResult($"{config.Entity}", directory, [.. daemons]);
    }

    /// <summary>Refuses the token of a running host's monitor on another machine of the same name.</summary>
    /// <remarks>This only catches a mistake. The monitors accept the token from anyone who has it.</remarks>
    private static void ThrowIfHostLacksKey(EntityName client, string configFile, string? directory)
    {
        if (File.Exists(configFile))
        {
            directory ??= KnownOptions.LoadConfig(configFile, $"{client}").TlsDirectory;
            if (File.Exists(Path.Combine(directory, $"{client}.key")))
            {
                return;
            }
        }

        throw new AdminException(
            ErrorCode.TokenInvalid,
            $"this token only adds a monitor to {client.Id}, whose OSDs were running, but this machine lacks the key of "
                + $"{client}; to replace that host and revoke its key, "
                + $"run 'cairn host add {client.Id} --monitor --yes-i-really-mean-it' as the administrator"
        );
    }

    /// <summary>Loads the configuration file, which is first created from the token if it does not exist.</summary>
    /// <exception cref="AdminException">The file belongs to another cluster than the token.</exception>
    private static CairnConfig LoadOrCreateConfig(string configFile, Token token, EntityName entity)
    {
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
                $"{path} belongs to cluster {config.Fsid}, but the token is for cluster {fsid}; "
                    + "use --conf to specify another file"
            );
        }

        return config;
    }

    /// <summary>
    /// Exchanges each claim (a secret that is good for one certificate) of a join token, and writes the keys,
    /// certificates and ca.crt to the directory. A token has a claim for its own entity. That of a host belongs to
    /// the host's client or monitor, and also has a claim for each other daemon that needs a key.
    /// </summary>
    /// <returns>The entities that have new keys. The token's own is the last.</returns>
    private static async Task<List<EntityName>> RedeemClaimsAsync(
        Token token,
        string directory,
        TimeProvider time,
        CancellationToken cancellationToken
    )
    {
        List<EntityName> redeemed = [];
        Directory.CreateDirectory(directory);

        // The claims of a host's daemons are valid only until the token's own claim is redeemed, so that one is last.
        foreach (ByteString daemonClaim in token.DaemonClaims)
        {
            try
            {
                EntityName daemon = await RedeemClaimAsync(token, daemonClaim, directory, time, cancellationToken);
                redeemed.Add(daemon);
            }
            catch (MonitorException e) when (e.Code == ErrorCode.InUse)
            {
                // The monitors refuse to replace the key of a running daemon, which evidently still has its key.
            }
        }

        EntityName owner = await RedeemClaimAsync(token, token.Claim, directory, time, cancellationToken);
        redeemed.Add(owner);
        return redeemed;
    }

    /// <summary>
    /// Exchanges one claim (a secret in the join token that is good for one certificate), writes the certificate with
    /// its key, and returns the claim's entity.
    /// </summary>
    private static async Task<EntityName> RedeemClaimAsync(
        Token token,
        ByteString claim,
        string directory,
        TimeProvider time,
        CancellationToken cancellationToken
    )
    {
        using ECDsa key = ClusterCa.GenerateKey();
        EntityName entity = GetEntity(claim);

        // The monitors accept a claim again only for the same key. So this saves the new key for a retry, or overwrites
        // it in place with the key that an interrupted attempt has saved.
        await RestoreOrSavePendingKeyAsync(key, GetPendingKeyPath(directory, $"{entity}"), cancellationToken);

        (X509Certificate2 certificate, TrustedCas trustedCas) = await CertificateClient.RedeemJoinTokenAsync(
            new Token(token) { Claim = claim },
            key,
            time,
            cancellationToken
        );
        PemFile.WriteTrustedCas(directory, trustedCas);
        PemFile.WriteIdentity(directory, entity, key, certificate);
        return entity;
    }

    /// <summary>
    /// Replaces a new key with the one that an interrupted attempt has saved, or saves it if there is none.
    /// </summary>
    /// <remarks>
    /// This precedes redeeming the token. That way an unwritable directory does not use up the token, and the command
    /// can be repeated after an interruption: the monitors accept the same claim again for the same key.
    /// </remarks>
    private static async Task RestoreOrSavePendingKeyAsync(ECDsa key, string path, CancellationToken cancellationToken)
    {
        if (File.Exists(path))
        {
            string pem = await File.ReadAllTextAsync(path, cancellationToken);
            key.ImportFromPem(pem);
        }
        else
        {
            PemFile.Replace(path, key.ExportPkcs8PrivateKeyPem(), isSecret: true);
        }
    }

    /// <summary>
    /// Decodes the text that <see cref="Format"/> writes. Every kind of damage is reported as the same usage error.
    /// </summary>
    public static Token ParseToken(string text)
    {
        try
        {
            ReadOnlySpan<char> trimmed = text.AsSpan().Trim();
            if (!trimmed.StartsWith(Prefix, StringComparison.Ordinal))
            {
                throw new FormatException();
            }

            byte[] encoded = Base64Url.DecodeFromChars(trimmed[Prefix.Length..]);
            Token token = Token.Parser.ParseFrom(encoded);
            ThrowIfMalformed(token);
            return token;
        }
        catch (Exception e) when (e is FormatException or InvalidProtocolBufferException or CryptographicException)
        {
            throw new AdminException(
                ErrorCode.Usage,
                $"invalid or incomplete token: expected a string without spaces that starts with '{Prefix}'"
            );
        }
    }

    private static void ThrowIfMalformed(Token token)
    {
        // The CA certificates and the claims are parsed only because parsing throws if they are malformed.
        TrustedCas.From(0, token.TrustedCas);
        foreach (ByteString claim in GetClaims(token))
        {
            GetEntity(claim);
        }

        bool hasValidMode = token.MsMode is "crc" or "secure";
        bool hasValidMonitors = token.Monitors.Count > 0 && token.Monitors.All(static m => HostPort.TryParse(m, out _));
        if (token.Fsid.Length != FsidBytes || !hasValidMode || !hasValidMonitors)
        {
            throw new FormatException();
        }
    }

    private static string GetPendingKeyPath(string directory, string entity) =>
        Path.Combine(directory, entity + PendingSuffix);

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
