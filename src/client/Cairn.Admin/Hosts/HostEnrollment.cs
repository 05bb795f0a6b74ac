using Cairn.Admin.Auth;
using Cairn.Admin.Connection;
using Cairn.Admin.Monitors;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;

namespace Cairn.Admin.Hosts;

/// <summary>
/// Gives a host its own client, and one token for all the keys that it needs. Every step can be repeated, and none revokes anything:
/// the keys of a previous installation are revoked when the host redeems the token.
/// </summary>
internal static class HostEnrollment
{
    private const int MaxNameLength = 63;

    public static async Task<HostToken> AddAsync(
        MonitorConnection monitors, string host, HostJoinOptions options, CancellationToken cancellationToken)
    {
        EntityName client = GetClient(host);
        OsdMap map = await monitors.GetMapAsync(cancellationToken);
        int[] stopped = [.. map.GetOsdIds().Where(o => map.GetOsd(o) is { Up: false, Destroyed: false }).Select(static o => o.Value)];
        if (options.MovedOsds.Except(stopped).ToArray() is [var unavailable, ..])
        {
            throw new AdminException(
                ErrorCode.InvalidArgument, $"osd.{unavailable} cannot be moved to {host}: it must exist and be down; see 'cairn osd tree'");
        }

        List<EntityName> daemons =
            [.. stopped.Where(o => map.GetHostName(o) == host || options.MovedOsds.Contains(o)).Select(EntityName.Osd)];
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

        ThrowIfClientHasOtherUse(map, client);
        Task GrantAllAsync() => GrantAsync(monitors, host, options.Pools, ["profile osd-host"], cancellationToken);
        Task<Token> CreateAsync(EntityName entity, bool confirm, Token? parent) => JoinTokens.CreateAsync(
            monitors, new CertificateRequest(entity, [], Confirm: confirm), options.Lifetime, cancellationToken, parent: parent);

        // The token of an existing client can be refused, and a refused command must not have granted anything.
        bool exists = map.Auth.ContainsKey($"{client}");
        if (!exists)
        {
            await GrantAllAsync();
        }

        Token token = await CreateAsync(client, options.Confirm, parent: null);
        if (exists)
        {
            await GrantAllAsync();
        }

        foreach (EntityName daemon in daemons)
        {
            // An OSD that is up again when the token is redeemed has not lost its key.
            Token next = await CreateAsync(daemon, confirm: !daemon.IsOsd, token);
            token.DaemonClaims.Add(next.Claim);
            token.Epoch = next.Epoch;
        }

        return new HostToken(host, JoinTokens.Format(token), [.. daemons.Select(static d => $"{d}")]);
    }

    /// <summary>Adds grants to the host's client, which is created if necessary. Its other grants are kept.</summary>
    public static async Task<CommandOutcome> GrantAsync(
        MonitorConnection monitors, string host, IEnumerable<string> pools, string[] monGrants, CancellationToken cancellationToken)
    {
        static string Append(string caps, IEnumerable<string> grants) =>
            string.Join(", ", caps.Split(',', StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries).Union(grants));

        string entity = $"{GetClient(host)}";
        string[] volumes = [.. pools.Select(static pool => pool.AsSpan().ContainsAny(",; \t")
            ? throw new AdminException(ErrorCode.InvalidName, $"invalid pool name '{pool}': specify each pool separately")
            : $"profile volumes pool={pool}")];
        OsdMap map = await monitors.GetMapAsync(cancellationToken);
        ClientCaps old = ClientCaps.Get(map, entity);
        Capabilities caps = new() { Mon = Append(old.Mon, [.. monGrants, .. volumes]), Osd = Append(old.Osd, volumes) };
        return await monitors.ApplyAsync(
            map.Auth.ContainsKey(entity) || monGrants.Length == 0
                ? new() { AuthCaps = new() { Entity = entity, Caps = caps } }
                : new() { AuthAdd = new() { Entity = entity, Caps = caps } },
            cancellationToken);
    }

    /// <summary>The token would give the host this client's capabilities, and revoke its keys.</summary>
    private static void ThrowIfClientHasOtherUse(OsdMap map, EntityName client)
    {
        ClientCaps caps = ClientCaps.Get(map, $"{client}");
        if (!MonCaps.Parse(caps.Mon).Has(Role.OsdHost)
            && $"{caps.Mon},{caps.Osd}".Split([',', ';'], StringSplitOptions.TrimEntries | StringSplitOptions.RemoveEmptyEntries)
                .Any(static grant => !grant.StartsWith("profile volumes ", StringComparison.Ordinal)))
        {
            throw new AdminException(
                ErrorCode.AlreadyExists,
                $"{client} already exists, and is not a host's client (see 'cairn auth get {client}'); "
                + "if it is meant to be, add the mon capability 'profile osd-host' to it first");
        }
    }

    /// <summary>In clusters from earlier releases, monitors are not named after their hosts.</summary>
    private static void ThrowIfMonitorHasOtherName(OsdMap map, string host)
    {
        static string? GetHost(string address) => HostPort.TryParse(address, out HostPort parsed) ? parsed.Host : null;
        HashSet<string?> own =
            [.. map.GetOsdIds().Where(o => map.GetHostName(o.Value) == host).Select(o => GetHost(map.GetOsd(o)!.AdminAddress))];
        if (map.Monitors.FindMember(host) is null
            && map.Monitors.Members.Where(m => own.Contains(GetHost(m.Address))).ToArray() is [var old]
            && !map.GetOsdIds().Any(o => map.GetHostName(o.Value) == old.Name))
        {
            throw new AdminException(
                ErrorCode.AlreadyExists,
                $"{host} already has the monitor mon.{old.Name}; if that was lost, run 'cairn mon rm {old.Name}' and repeat this command");
        }
    }

    private static EntityName GetClient(string host) =>
        host is { Length: > 0 and <= MaxNameLength } and not "admin"
        && host.All(static c => char.IsAsciiLetterLower(c) || char.IsAsciiDigit(c) || c == '-')
            ? EntityName.Client(host)
            : throw new AdminException(
                ErrorCode.InvalidName,
                $"invalid host name '{host}': expected the output of 'hostname -s', which must consist of lowercase letters, digits and "
                + "hyphens, and must not be 'admin'");
}
