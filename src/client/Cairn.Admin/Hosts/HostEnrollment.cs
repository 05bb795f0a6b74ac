using Cairn.Admin.Auth;
using Cairn.Admin.Connection;
using Cairn.Admin.Monitors;
using Cairn.Client;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;

namespace Cairn.Admin.Hosts;

/// <summary>
/// Gives a host its own client, and one token for all the keys that it needs. Every step can be repeated, and none
/// revokes a key: the keys of a previous installation are revoked when the host redeems the token.
/// </summary>
internal static class HostEnrollment
{
    private const int MaxNameLength = 63;

    public static async Task<IReadOnlyList<HostToken>> AddAsync(
        MonitorConnection monitors,
        string[] hosts,
        HostJoinOptions options,
        CancellationToken cancellationToken
    )
    {
        if (options.MovedOsds.Count > 0 && hosts.Length > 1)
        {
            throw new AdminException(ErrorCode.Usage, "moved OSDs (--osd) require a single host");
        }

        EntityName[] clients = [.. hosts.Select(GetClient)];
        OsdMap map = await monitors.GetMapAsync(cancellationToken);
        List<(string Host, Token Token, List<EntityName> Daemons)> created = [];
        Task<Token> CreateAsync(EntityName entity, bool confirm, Token? parent) =>
            JoinTokens.CreateAsync(
                monitors,
                new CertificateRequest(entity, [], Confirm: confirm),
                options.Lifetime,
                cancellationToken,
                parent: parent
            );
        try
        {
            // All tokens come first, because any of them can be refused, and they are useless to everyone until they
            // are returned.
            foreach ((string host, EntityName client) in hosts.Zip(clients))
            {
                List<EntityName> daemons = await ListDaemonsAsync(monitors, map, host, options, cancellationToken);
                Token token = await CreateAsync(client, options.Confirm, parent: null);
                created.Add((host, token, daemons));
                foreach (EntityName daemon in daemons)
                {
                    // An OSD that is up again when the token is redeemed has not lost its key.
                    token.DaemonClaims.Add((await CreateAsync(daemon, confirm: !daemon.IsOsd, token)).Claim);
                }
            }

            HostGrant grant = new()
            {
                Hosts = { hosts },
                Pools = { options.Pools },
                Add = true,
            };
            uint epoch = (await monitors.ExecuteCommandAsync(new() { HostGrant = grant }, cancellationToken)).Epoch;
            created.ForEach(c => c.Token.Epoch = epoch);
        }
        catch (AdminException e)
            when (e.Status is not (CairnStatus.Unreachable or CairnStatus.TimedOut or CairnStatus.OutcomeUnknown))
        {
            foreach ((_, Token token, _) in created)
            {
                await JoinTokens.WithdrawAsync(monitors, token, cancellationToken);
            }

            throw;
        }

        return
        [
            .. created.Select(static c => new HostToken(
                c.Host,
                JoinTokens.Format(c.Token),
                [.. c.Daemons.Select(d => $"{d}")]
            )),
        ];
    }

    /// <summary>Lists the daemons on the host that need new keys.</summary>
    private static async Task<List<EntityName>> ListDaemonsAsync(
        MonitorConnection monitors,
        OsdMap map,
        string host,
        HostJoinOptions options,
        CancellationToken cancellationToken
    )
    {
        int[] stopped =
        [
            .. map.GetOsdIds().Where(o => map.GetOsd(o) is { Up: false, Destroyed: false }).Select(static o => o.Value),
        ];
        if (options.MovedOsds.Except(stopped).ToArray() is [var unavailable, ..])
        {
            throw new AdminException(
                ErrorCode.InvalidArgument,
                $"osd.{unavailable} cannot be moved to {host}: it must exist and be down; see 'cairn osd tree'"
            );
        }

        List<EntityName> daemons =
        [
            .. stopped.Where(o => map.GetHostName(o) == host || options.MovedOsds.Contains(o)).Select(EntityName.Osd),
        ];
        if (options.Monitor)
        {
            QuorumStatus quorum = QuorumStatus.From(await monitors.GetMonStatAsync(cancellationToken));
            ThrowIfMonitorHasOtherName(map, host);
            if (quorum.Monitors.Any(m => m.Name == host && m is { InQuorum: true, Joining: false }))
            {
                monitors.Notify($"mon.{host} is already in the quorum, and keeps its key");
            }
            else
            {
                daemons.Insert(0, EntityName.Monitor(host));
            }
        }

        return daemons;
    }

    /// <summary>A monitor that was set up with <c>cairn-bootstrap-mon</c> need not be named after its host.</summary>
    private static void ThrowIfMonitorHasOtherName(OsdMap map, string host)
    {
        static string? GetHost(string address) => HostPort.TryParse(address, out HostPort parsed) ? parsed.Host : null;
        HashSet<string?> own =
        [
            .. map.GetOsdIds()
                .Where(o => map.GetHostName(o.Value) == host)
                .Select(o => GetHost(map.GetOsd(o)!.AdminAddress)),
        ];
        if (
            map.Monitors.FindMember(host) is null
            && map.Monitors.Members.Where(m => own.Contains(GetHost(m.Address))).ToArray() is [var old]
            && !map.GetOsdIds().Any(o => map.GetHostName(o.Value) == old.Name)
        )
        {
            throw new AdminException(
                ErrorCode.AlreadyExists,
                $"{host} already has the monitor mon.{old.Name}; if that was lost, run 'cairn mon rm {old.Name}' and repeat this command"
            );
        }
    }

    public static EntityName GetClient(string host) =>
        host is { Length: > 0 and <= MaxNameLength } and not "admin"
        && host.All(static c => char.IsAsciiLetterLower(c) || char.IsAsciiDigit(c) || c == '-')
            ? EntityName.Client(host)
            : throw new AdminException(
                ErrorCode.InvalidName,
                $"invalid host name '{host}': expected the output of 'hostname -s', which must consist of lowercase letters, digits and "
                    + "hyphens, and must not be 'admin'"
            );
}
