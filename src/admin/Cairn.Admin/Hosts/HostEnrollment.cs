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

    private static readonly TimeSpan MinDiskAllowanceLifetime = TimeSpan.FromHours(24);

    /// <summary>
    /// Creates for each host a join token, with which the host later obtains its certificates, and then grants all the
    /// hosts access with one command. If anything is refused, the tokens that have been created are withdrawn.
    /// </summary>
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
        await JoinTokens.WarnIfCaKeyIsMissingAsync(monitors, cancellationToken);
        List<Enrollment> enrollments = [];
        IReadOnlyList<CapabilityChange> changes;
        try
        {
            // All tokens are created before anything is granted, because the monitors can refuse any of them.
            foreach ((string host, EntityName client) in hosts.Zip(clients))
            {
                Enrollment enrollment = await CreateEnrollmentAsync(
                    monitors,
                    map,
                    host,
                    client,
                    options,
                    cancellationToken
                );

                // The claims let the token also obtain certificates for the host's daemons. The enrollment is listed
                // first, so that its token is withdrawn if adding them fails.
                enrollments.Add(enrollment);
                await AddDaemonClaimsAsync(monitors, enrollment, options.Lifetime, cancellationToken);
            }

            changes = await GrantAccessAsync(monitors, hosts, options, enrollments, cancellationToken);
            await MoveOsdsAsync(monitors, map, hosts, options.MovedOsds, cancellationToken);
        }
        catch (AdminException e) when (IsDefiniteFailure(e))
        {
            // After other failures, such as a timeout, access may have been granted, so the tokens are kept then.
            await WithdrawTokensAsync(monitors, enrollments, cancellationToken);
            throw;
        }

        return [.. enrollments.Select(enrollment => ToHostToken(enrollment, changes))];
    }

    /// <summary>Creates the command that puts an OSD under a host in the CRUSH map.</summary>
    public static Command CreateMoveCommand(int osd, string host)
    {
        CrushMove move = new() { Item = $"osd.{osd}", Force = true };
        move.Location.Add(new CrushLocation { Type = "host", Name = host });
        move.Location.Add(new CrushLocation { Type = "root", Name = "default" });
        return new Command { CrushMove = move };
    }

    /// <summary>Moves OSDs to the only host, because an OSD cannot move itself when it starts there.</summary>
    private static async Task MoveOsdsAsync(
        MonitorConnection monitors,
        OsdMap map,
        string[] hosts,
        IReadOnlyList<int> movedOsds,
        CancellationToken cancellationToken
    )
    {
        foreach (int osd in movedOsds)
        {
            // An OSD that has never started is not in the CRUSH map yet.
            string? previousHost = map.GetHostName(osd);
            if (previousHost is not null && previousHost != hosts[0])
            {
                await monitors.ApplyAsync(CreateMoveCommand(osd, hosts[0]), cancellationToken);
                monitors.Notify($"moved osd.{osd} from {previousHost} to {hosts[0]} in the CRUSH map");
            }
        }
    }

    private static async Task WithdrawTokensAsync(
        MonitorConnection monitors,
        List<Enrollment> enrollments,
        CancellationToken cancellationToken
    )
    {
        foreach (Enrollment enrollment in enrollments)
        {
            await JoinTokens.WithdrawAsync(monitors, enrollment.Token, cancellationToken);
        }
    }

    /// <summary>Finds the daemons of a host that need new keys, and registers the host's own token.</summary>
    private static async Task<Enrollment> CreateEnrollmentAsync(
        MonitorConnection monitors,
        OsdMap map,
        string host,
        EntityName client,
        HostJoinOptions options,
        CancellationToken cancellationToken
    )
    {
        List<EntityName> daemons = await ListDaemonsNeedingKeysAsync(monitors, map, host, options, cancellationToken);

        // A running host that only gains a monitor keeps its own key, which it may be using. Its token is therefore the
        // monitor's. A confirmation means that the host's key is to be replaced, for example on another machine.
        EntityName monitor = EntityName.Monitor(host);
        bool isRunning = map.Auth.ContainsKey($"{client}") && GetOsdsOnHost(map, host).Any(map.IsUp);
        bool onlyGainsMonitor = isRunning && daemons.Contains(monitor) && !options.Confirm;
        bool keepsOwnKey = onlyGainsMonitor && !await IsLockedOutAsync(monitors, client, cancellationToken);
        IssuanceRequest request = keepsOwnKey
            ? CreateDaemonRequest(monitor)
            : new IssuanceRequest(client, Hosts: [], Confirm: options.Confirm);
        Token token = await JoinTokenFactory.CreateAsync(monitors, request, options.Lifetime, cancellationToken);
        if (keepsOwnKey)
        {
            monitors.Notify(
                $"{host} is running, and keeps the key of {client}, so its token is for {monitor}; "
                    + "to replace that key too, pass --yes-i-really-mean-it"
            );
        }

        return new Enrollment(host, token, request.Entity, daemons);
    }

    /// <summary>Whether a client is known to have certificates, none of which is still valid.</summary>
    private static async Task<bool> IsLockedOutAsync(
        MonitorConnection monitors,
        EntityName client,
        CancellationToken cancellationToken
    )
    {
        IReadOnlyList<ClientInfo> clients = await ClientListing.ListAsync(monitors, $"{client}", cancellationToken);
        CertificateInfo[] certificates =
        [
            .. clients.Where(c => c.Entity == $"{client}").SelectMany(c => c.Certificates),
        ];

        // An empty list proves nothing, because recovered monitors have no record of the certificates that are in use.
        long nowMs = monitors.Time.GetUtcNow().ToUnixTimeMilliseconds();
        return certificates.Length > 0 && !certificates.Any(IsValid);

        bool IsValid(CertificateInfo certificate) =>
            !certificate.Revoked
            && certificate.Trust != CertificateTrust.Untrusted
            && certificate.ExpiresUnixMs > nowMs;
    }

    /// <summary>Returns the name of a host's client.</summary>
    /// <exception cref="AdminException">The host name is invalid.</exception>
    public static EntityName GetClient(string host)
    {
        if (!IsValidHostName(host))
        {
            throw new AdminException(
                ErrorCode.InvalidName,
                $"invalid host name '{host}': expected the output of 'hostname -s', which must consist of "
                    + "lowercase letters, digits and hyphens, and must not be 'admin'"
            );
        }

        return EntityName.Client(host);
    }

    private static bool IsValidHostName(string host)
    {
        if (string.IsNullOrEmpty(host) || host.Length > MaxNameLength || host == "admin")
        {
            return false;
        }

        return host.All(static c => char.IsAsciiLetterLower(c) || char.IsAsciiDigit(c) || c == '-');
    }

    private static bool IsDefiniteFailure(AdminException exception) =>
        exception.Status is not (CairnStatus.Unreachable or CairnStatus.TimedOut or CairnStatus.OutcomeUnknown);

    private static HostToken ToHostToken(Enrollment enrollment, IReadOnlyList<CapabilityChange> changes)
    {
        IEnumerable<string> daemons = enrollment.Daemons.Select(static daemon => $"{daemon}");
        string client = $"{GetClient(enrollment.Host)}";
        return new HostToken(enrollment.Host, JoinTokens.Format(enrollment.Token), [.. daemons])
        {
            CapabilityChanges = [.. changes.Where(change => change.Client == client)],
        };
    }

    /// <summary>
    /// Creates the hosts' clients with access to the pools and a disk allowance, and records that epoch in each token.
    /// </summary>
    private static async Task<IReadOnlyList<CapabilityChange>> GrantAccessAsync(
        MonitorConnection monitors,
        string[] hosts,
        HostJoinOptions options,
        List<Enrollment> enrollments,
        CancellationToken cancellationToken
    )
    {
        TimeSpan lifetime = options.Lifetime > MinDiskAllowanceLifetime ? options.Lifetime : MinDiskAllowanceLifetime;
        HostGrant grant = new()
        {
            Hosts = { hosts },
            Pools = { options.Pools },
            Add = true,
            Disks = new DiskGrant { Count = options.Disks, DurationMs = (ulong)lifetime.TotalMilliseconds },
        };
        CommandResult result = await monitors.ExecuteCommandAsync(new() { HostGrant = grant }, cancellationToken);
        foreach (Enrollment enrollment in enrollments)
        {
            enrollment.Token.Epoch = result.Epoch;
        }

        string period = UnitFormatter.FormatDuration(lifetime);
        monitors.Notify(
            $"each host may add {options.Disks} disk(s) within {period}; see 'cairn host allow-disks --help'"
        );
        return CapabilityChange.From(result);
    }

    /// <summary>
    /// Lets a host's join token also obtain the certificates of the host's daemons, by adding a claim for each daemon
    /// other than the token's owner. A claim is a secret that the monitors exchange for one certificate.
    /// </summary>
    private static async Task AddDaemonClaimsAsync(
        MonitorConnection monitors,
        Enrollment enrollment,
        TimeSpan lifetime,
        CancellationToken cancellationToken
    )
    {
        Token hostToken = enrollment.Token;
        foreach (EntityName daemon in enrollment.Daemons.Where(daemon => daemon != enrollment.Owner))
        {
            // The daemon's token is created only for its claim, which is valid only while the host's token exists.
            Token daemonToken = await JoinTokenFactory.CreateAsync(
                monitors,
                CreateDaemonRequest(daemon),
                lifetime,
                cancellationToken,
                parent: hostToken
            );
            hostToken.DaemonClaims.Add(daemonToken.Claim);
        }
    }

    /// <summary>Describes a daemon's new certificate, which revokes its old ones.</summary>
    private static IssuanceRequest CreateDaemonRequest(EntityName daemon)
    {
        // Without a confirmation, the token is refused if the daemon is in service. That protects an OSD that has come
        // up again, and so still has its key. A monitor needs the confirmation even if it is out of the quorum.
        return new IssuanceRequest(daemon, Hosts: [], Confirm: !daemon.IsOsd);
    }

    /// <summary>
    /// Lists the daemons on the host that need new keys: its monitor, if one is requested and is not in the quorum yet,
    /// and its OSDs that are down.
    /// </summary>
    private static async Task<List<EntityName>> ListDaemonsNeedingKeysAsync(
        MonitorConnection monitors,
        OsdMap map,
        string host,
        HostJoinOptions options,
        CancellationToken cancellationToken
    )
    {
        List<EntityName> daemons = ListStoppedOsds(map, host, options.MovedOsds);
        if (!options.Monitor)
        {
            return daemons;
        }

        MonStatReply reply = await monitors.GetMonStatAsync(cancellationToken);
        QuorumStatus quorum = QuorumStatus.From(reply);
        ThrowIfMonitorHasOtherName(map, host);

        bool isInQuorum = quorum.Monitors.Any(m => m.Name == host && m.InQuorum && !m.Joining);
        if (isInQuorum)
        {
            monitors.Notify($"mon.{host} is already in the quorum, and keeps its key");
        }
        else
        {
            daemons.Insert(0, EntityName.Monitor(host));
        }

        return daemons;
    }

    /// <summary>Lists the host's OSDs that are down, together with those whose disks have been moved to it.</summary>
    /// <exception cref="AdminException">A moved OSD does not exist, is up, or has been destroyed.</exception>
    private static List<EntityName> ListStoppedOsds(OsdMap map, string host, IReadOnlyList<int> movedOsds)
    {
        int[] stopped =
        [
            .. map.GetOsdIds().Where(o => map.GetOsd(o) is { Up: false, Destroyed: false }).Select(static o => o.Value),
        ];
        foreach (int osd in movedOsds)
        {
            if (!stopped.Contains(osd))
            {
                throw new AdminException(
                    ErrorCode.InvalidArgument,
                    $"osd.{osd} cannot be moved to {host}: it must exist and be down; see 'cairn osd tree'"
                );
            }
        }

        IEnumerable<int> onHost = stopped.Where(osd => map.GetHostName(osd) == host || movedOsds.Contains(osd));
        return [.. onHost.Select(EntityName.Osd)];
    }

    /// <summary>
    /// Refuses to give a host a second monitor. A monitor that was set up with <c>cairn-bootstrap-mon</c> need not be
    /// named after its host, so it is recognized by sharing an address with the host's OSDs.
    /// </summary>
    private static void ThrowIfMonitorHasOtherName(OsdMap map, string host)
    {
        // This check only looks for a monitor with another name, so one named after the host is acceptable.
        bool hasMonitorNamedAfterHost = map.Monitors.FindMember(host) is not null;
        if (hasMonitorNamedAfterHost)
        {
            return;
        }

        // The address identifies the host's monitor only if exactly one monitor has it.
        string[] monitorsOnHost = FindMonitorsAtOsdAddresses(map, host);
        if (monitorsOnHost.Length != 1)
        {
            return;
        }

        string monitorName = monitorsOnHost[0];

        // Monitors are normally named after their hosts. If a host with OSDs has this name, the monitor is that host's.
        bool isNamedAfterOtherHost = GetOsdsOnHost(map, monitorName).Any();
        if (isNamedAfterOtherHost)
        {
            return;
        }

        throw new AdminException(
            ErrorCode.AlreadyExists,
            $"{host} already has the monitor mon.{monitorName}; "
                + $"if that was lost, run 'cairn mon rm {monitorName}' and repeat this command"
        );
    }

    /// <summary>Returns the names of the monitors that share an IP address with one of the host's OSDs.</summary>
    private static string[] FindMonitorsAtOsdAddresses(OsdMap map, string host)
    {
        HashSet<string?> addresses = [.. GetOsdsOnHost(map, host).Select(o => RemovePort(map.GetOsd(o)!.AdminAddress))];
        return
        [
            .. map.Monitors.Members.Where(m => addresses.Contains(RemovePort(m.Address))).Select(static m => m.Name),
        ];
    }

    private static IEnumerable<OsdId> GetOsdsOnHost(OsdMap map, string host) =>
        map.GetOsdIds().Where(osd => map.GetHostName(osd.Value) == host);

    /// <returns>The HOST of HOST:PORT, or null if the address is invalid.</returns>
    private static string? RemovePort(string address) =>
        HostPort.TryParse(address, out HostPort parsed) ? parsed.Host : null;

    /// <summary>A host whose token has been registered, and the daemons on it that get new keys.</summary>
    /// <param name="Owner">The entity of the token itself, which is the host's client or its monitor.</param>
    private sealed record Enrollment(string Host, Token Token, EntityName Owner, List<EntityName> Daemons);
}
