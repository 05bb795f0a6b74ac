using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Certificates;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Google.Protobuf;

namespace Cairn.Control;

/// <summary>
/// Creates join tokens. A token contains a claim, which consists of a random secret and the names to be certified. The
/// monitors store the hash of the claim instead of the secret, and sign a key for the host that proves that it has
/// the secret.
/// </summary>
internal static class JoinTokenFactory
{
    /// <summary>Generates a random join token and registers it with the monitors.</summary>
    /// <param name="isIssue">Whether the cluster log shows the command as "auth issue" instead of "auth token".</param>
    /// <param name="parent">A token without which the new one is invalid.</param>
    public static async Task<Token> CreateAsync(
        MonitorConnection monitors,
        IssuanceRequest request,
        TimeSpan lifetime,
        CancellationToken cancellationToken,
        bool isIssue = false,
        Token? parent = null
    )
    {
        CairnConfig config = monitors.Config;
        OsdMap map = await monitors.GetMapAsync(cancellationToken);

        // The claim, with its secret, goes into the token. The monitors store only a record with its hash. KeepOld
        // keeps the entity's existing certificates valid, and Confirm allows revoking them even if they are in use.
        ByteString claim = JoinClaims.Create($"{request.Entity}", request.Hosts);
        AuthCreateToken create = new()
        {
            Token = new()
            {
                TokenHash = JoinClaims.Hash(claim),
                Entity = $"{request.Entity}",
                Hosts = { request.Hosts },
                KeepExisting = request.KeepOld,
                ParentHash = parent is null ? ByteString.Empty : JoinClaims.Hash(parent.Claim),
            },
            DurationMs = (ulong)lifetime.TotalMilliseconds,
            Confirm = request.Confirm,
            IsIssue = isIssue,
        };
        if (request.StolenSince is not null && !request.KeepOld)
        {
            create.Token.StolenSinceUnixMs = request.StolenSince.Value.ToUnixTimeMilliseconds();
        }

        if (request.Entity.Type == EntityType.Monitor)
        {
            create.CaSignature = SignWithCaKey(monitors, create.Token);
        }

        CommandResult result = await monitors.ExecuteCommandAsync(
            new() { AuthCreateToken = create },
            cancellationToken
        );

        // The token also carries what a new host needs to find the monitors and to trust them.
        IEnumerable<string> monitorAddresses = GetMonitorAddresses(map, config);
        TrustedCas trustedCas = monitors.Identity.TrustedCas;
        return new Token
        {
            Claim = claim,
            Epoch = result.Epoch,
            Fsid = ByteString.CopyFrom(config.Fsid.ToByteArray(bigEndian: true)),
            Monitors = { monitorAddresses },
            TrustedCas = { trustedCas.Encode() },
            TrustedCasVersion = trustedCas.Version,
            MsMode = monitors.GetConnectionMode(map),
        };
    }

    /// <exception cref="AdminException">This host does not have the key of the issuing CA.</exception>
    private static ByteString SignWithCaKey(MonitorConnection monitors, Maps.Wire.JoinTokenEntry token)
    {
        monitors.ThrowIfActingForUser("obtain a monitor's key");
        try
        {
            using ClusterCa ca = ClusterCa.Open(monitors.Config.TlsDirectory, monitors.Identity.TrustedCas.Current);
            return ca.Sign(token);
        }
        catch (IdentityException e)
        {
            throw new AdminException(
                ErrorCode.PermissionDenied,
                $"a key for {token.Entity} requires the CA key; run this as root on a host that has it ({e.Message})",
                e
            );
        }
    }

    /// <summary>
    /// Returns the addresses in the monitor map, or the configured ones if the cluster has no such map yet.
    /// </summary>
    private static IEnumerable<string> GetMonitorAddresses(OsdMap map, CairnConfig config)
    {
        bool hasMonitorMap = map.Monitors.Version > 0;
        return hasMonitorMap ? map.Monitors.Members.Select(m => m.Address) : config.MonitorHosts.Select(h => $"{h}");
    }
}
