using Cairn.Admin.Connection;
using Cairn.Admin.Osds;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;

namespace Cairn.Admin.Hosts;

/// <summary>Manages hosts. A host is a CRUSH bucket that contains OSDs.</summary>
public sealed class HostAdmin
{
    private const int MaxConcurrentHosts = 32;

    private static readonly TimeSpan PeeringTimeout = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(250);

    private readonly MonitorConnection _monitors;

    internal HostAdmin(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>
    /// Prepares new or reinstalled hosts, and returns a single-use token for `cairn-bootstrap --join` on each.
    /// </summary>
    /// <remarks>
    /// A host gets the client "client.HOST", which can create OSDs on that host. It is therefore trusted with all
    /// data. If any host is refused, none is added.
    /// </remarks>
    /// <param name="hosts">The short host names.</param>
    public Task<IReadOnlyList<HostToken>> AddAsync(
        IEnumerable<string> hosts,
        HostJoinOptions options,
        CancellationToken cancellationToken = default
    ) => HostEnrollment.AddAsync(_monitors, [.. hosts.Distinct()], options, cancellationToken);

    /// <summary>Allows a host that has been added to attach and serve the volumes of a pool.</summary>
    public Task<CommandOutcome> GrantPoolAsync(string host, string pool, CancellationToken cancellationToken = default)
    {
        HostGrant change = new() { Hosts = { HostEnrollment.GetClient(host).Id }, Pools = { pool } };
        return _monitors.ApplyAsync(new() { HostGrant = change }, cancellationToken);
    }

    /// <summary>Sets the number of new OSDs that a host's own key may create, in place of any earlier allowance.</summary>
    /// <param name="disks">At most 1,000. With 0, the host can only replace its destroyed OSDs.</param>
    /// <param name="lifetime">Positive, and at most 30 days.</param>
    /// <exception cref="AdminException">The host has not been added, or an argument is out of range.</exception>
    public Task<CommandOutcome> AllowDisksAsync(
        string host,
        uint disks,
        TimeSpan lifetime,
        CancellationToken cancellationToken = default
    )
    {
        DiskGrant grant = new() { Count = disks, DurationMs = (ulong)lifetime.TotalMilliseconds };
        HostGrant change = new() { Hosts = { host }, Disks = grant };
        return _monitors.ApplyAsync(new() { HostGrant = change }, cancellationToken);
    }

    /// <summary>
    /// Records in the CRUSH map that the disk of an OSD has been moved to a host. A new host is added to the default
    /// root. There is no safety check, because the map has to follow the disk.
    /// </summary>
    public Task<CommandOutcome> MoveOsdAsync(int osd, string host, CancellationToken cancellationToken = default) =>
        _monitors.ApplyAsync(HostEnrollment.CreateMoveCommand(osd, host), cancellationToken);

    /// <summary>
    /// Locks out a stolen host by revoking the certificates of its OSDs, its client and its monitor, even if they are
    /// running, and those that its client has obtained. Its encrypted disks can then no longer be unlocked.
    /// <see cref="AddAsync"/> readmits it.
    /// </summary>
    /// <remarks>The keys of other clients that the host may have had are not known, and stay valid.</remarks>
    /// <param name="stolenSince">
    /// If set, the keys that were obtained through the host's monitor since this time are revoked too.
    /// </param>
    public Task<CommandOutcome> RevokeAsync(
        string host,
        bool confirm,
        DateTimeOffset? stolenSince = null,
        CancellationToken cancellationToken = default
    )
    {
        HostRevoke change = new() { Host = host, Confirm = confirm };
        if (stolenSince is not null)
        {
            change.StolenSinceUnixMs = stolenSince.Value.ToUnixTimeMilliseconds();
        }

        return _monitors.ApplyAsync(new() { HostRevoke = change }, cancellationToken);
    }

    /// <summary>Lists the hosts that have OSDs or may add disks, by name.</summary>
    public async Task<IReadOnlyList<HostInfo>> ListAsync(CancellationToken cancellationToken = default)
    {
        OsdMap map = await _monitors.GetMapAsync(cancellationToken);
        DfReply usage = await _monitors.GetDfAsync(cancellationToken);
        List<Host> hosts = GroupByHost(map, usage);
        string[] withoutOsds =
        [
            .. usage.DiskAllowances.Select(static a => a.Host).Except(hosts.Select(static h => h.Name)),
        ];
        hosts.AddRange(withoutOsds.Select(static name => new Host(name, Osds: [])));

        var allowances = usage.DiskAllowances.ToDictionary(static allowance => allowance.Host);
        IEnumerable<Host> sorted = hosts.OrderBy(static host => host.Name, StringComparer.Ordinal);
        return [.. sorted.Select(host => ToHostInfo(host, allowances.GetValueOrDefault(host.Name)))];
    }

    /// <summary>
    /// Lists the disks of hosts, by querying one OSD on each. The last known disk of each OSD that is down is included.
    /// </summary>
    /// <param name="hosts">The hosts, or none for all of them.</param>
    public async Task<DiskListing> ListDisksAsync(
        IReadOnlyCollection<string> hosts,
        CancellationToken cancellationToken = default
    )
    {
        OsdMap map = await _monitors.GetMapAsync(cancellationToken);
        DfReply usage = await _monitors.GetDfAsync(cancellationToken);
        List<Host> allHosts = GroupByHost(map, usage);

        string? unknown = hosts.FirstOrDefault(name => !allHosts.Exists(host => host.Name == name));
        if (unknown is not null)
        {
            throw new AdminException(
                ErrorCode.HostNotFound,
                $"no OSD found on host '{unknown}'; to list its disks, run 'cairn-osd disks' on that host"
            );
        }

        IEnumerable<Host> selected = allHosts.Where(host => hosts.Count == 0 || hosts.Contains(host.Name));
        List<DiskListing> listings = await QueryHostsInBatchesAsync(map, selected, cancellationToken);
        return new DiskListing(
            Disks: [.. listings.SelectMany(static listing => listing.Disks)],
            Problems: [.. listings.SelectMany(static listing => listing.Problems)]
        );
    }

    /// <summary>Lists the disks of each host. The batches limit the number of concurrent calls.</summary>
    private async Task<List<DiskListing>> QueryHostsInBatchesAsync(
        OsdMap map,
        IEnumerable<Host> hosts,
        CancellationToken cancellationToken
    )
    {
        List<DiskListing> listings = [];
        foreach (Host[] batch in hosts.Chunk(MaxConcurrentHosts))
        {
            IEnumerable<Task<DiskListing>> queries = batch.Select(host =>
                ListHostDisksAsync(map, host, cancellationToken)
            );
            DiskListing[] results = await Task.WhenAll(queries);
            listings.AddRange(results);
        }

        return listings;
    }

    /// <summary>Checks that a host can be shut down safely, and keeps its OSDs from being marked out.</summary>
    /// <param name="force">
    /// Whether to proceed even if PGs would become inactive or the monitors would lose quorum.
    /// </param>
    public async Task<CommandOutcome> EnterMaintenanceAsync(
        string host,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        SelectedOsds osds = await _monitors.SelectOsdsAsync([host], cancellationToken);
        return await EnterMaintenanceAsync(osds, force, cancellationToken);
    }

    /// <summary>Starts the maintenance of a host's OSDs from <see cref="OsdManager.SelectAsync"/>.</summary>
    public Task<CommandOutcome> EnterMaintenanceAsync(
        SelectedOsds osds,
        bool force = false,
        CancellationToken cancellationToken = default
    ) => SetMaintenanceAsync(osds, release: false, force, cancellationToken);

    /// <summary>Takes a host out of maintenance mode.</summary>
    /// <param name="force">
    /// Whether to proceed even if some of its OSDs are down, and will therefore be marked out.
    /// </param>
    public async Task<CommandOutcome> ExitMaintenanceAsync(
        string host,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        SelectedOsds osds = await _monitors.SelectOsdsAsync([host], cancellationToken);
        return await ExitMaintenanceAsync(osds, force, cancellationToken);
    }

    /// <summary>Ends the maintenance of a host's OSDs from <see cref="OsdManager.SelectAsync"/>.</summary>
    public Task<CommandOutcome> ExitMaintenanceAsync(
        SelectedOsds osds,
        bool force = false,
        CancellationToken cancellationToken = default
    ) => SetMaintenanceAsync(osds, release: true, force, cancellationToken);

    /// <summary>Groups the OSDs that have a CRUSH location by host, in the order of the hosts' names.</summary>
    private static List<Host> GroupByHost(OsdMap map, DfReply usage)
    {
        IEnumerable<Host> hosts = usage
            .Osds.GroupBy(osd => map.GetHostName(osd.Osd_))
            .Where(static group => group.Key is not null)
            .Select(static group => new Host(group.Key!, [.. group]));
        return [.. hosts.OrderBy(static host => host.Name, StringComparer.Ordinal)];
    }

    private static HostInfo ToHostInfo(Host host, DfReply.Types.DiskAllowance? allowance)
    {
        long capacityBytes = host.Osds.Sum(static o => (long)(o.Stat?.CapacityBytes ?? 0));
        long usedBytes = host.Osds.Sum(static o => (long)(o.Stat?.UsedBytes ?? 0));
        return new HostInfo(
            host.Name,
            Osds: [.. host.Osds.Select(static o => o.Osd_)],
            Up: host.Osds.Count(static o => o.Up),
            In: host.Osds.Count(static o => o.In),
            CapacityBytes: (ulong)capacityBytes,
            UsedBytes: (ulong)usedBytes,
            Maintenance: host.Osds.Any(static o => o.InMaintenance),
            NoOut: [.. host.Osds.Where(static o => o.NoOut).Select(static o => o.Osd_)],
            AllowedDisks: allowance?.Disks ?? 0,
            AllowanceRemainingMs: allowance?.RemainingMs ?? 0
        );
    }

    /// <summary>
    /// Lists the last known disk of each OSD that is down, unless that disk is still present. A dead disk may have
    /// disappeared from its host, and is the one whose serial number is needed.
    /// </summary>
    private static IEnumerable<DiskInfo> ListMissingDisks(Host host, IReadOnlyList<DiskInfo> present)
    {
        foreach (DfReply.Types.Osd osd in host.Osds)
        {
            OsdDisk? disk = osd.Disk;
            if (osd.Up || disk is null || present.Any(p => IsSameDisk(p, disk)))
            {
                continue;
            }

            string use = $"osd.{osd.Osd_} (down; last known disk)";
            yield return new DiskInfo(host.Name, disk.Path, disk.Bytes, osd.DeviceClass, disk.Model, disk.Serial, use);
        }
    }

    private static bool IsSameDisk(DiskInfo present, OsdDisk lastKnown) =>
        lastKnown.Serial.Length > 0 ? present.Serial == lastKnown.Serial : present.Path == lastKnown.Path;

    /// <summary>
    /// Changes the maintenance mode of a host's OSDs, and retries for a short time while PGs are inactive.
    /// </summary>
    /// <param name="release">Whether to leave maintenance mode instead of entering it.</param>
    private async Task<CommandOutcome> SetMaintenanceAsync(
        SelectedOsds osds,
        bool release,
        bool force,
        CancellationToken cancellationToken
    )
    {
        // Maintenance selects maintenance mode rather than the noout flag, and Release selects whether it is cleared.
        OsdMaintenance maintenance = new()
        {
            Osds = { osds.Ids },
            Maintenance = true,
            Release = release,
            Force = force,
            DisplayName = osds.DisplayName,
        };

        long started = _monitors.Time.GetTimestamp();
        while (true)
        {
            try
            {
                // Bind makes the command conditional on the IDs still referring to the OSDs that were selected.
                return await _monitors.ApplyAsync(osds.Bind(new() { OsdMaintenance = maintenance }), cancellationToken);
            }
            catch (AdminException e)
                when (e.Reason == ErrorCode.PgUnavailable && _monitors.Time.GetElapsedTime(started) < PeeringTimeout)
            {
                // PGs are briefly inactive whenever they peer, for example because the balancer has moved them.
                await Task.Delay(RetryDelay, _monitors.Time, cancellationToken);
            }
        }
    }

    private async Task<DiskListing> ListHostDisksAsync(OsdMap map, Host host, CancellationToken cancellationToken)
    {
        DiskListing present = await QueryPresentDisksAsync(map, host, cancellationToken);
        return present with { Disks = [.. present.Disks, .. ListMissingDisks(host, present.Disks)] };
    }

    /// <summary>Asks one running OSD for the disks of its host. A failure is returned as a problem.</summary>
    private async Task<DiskListing> QueryPresentDisksAsync(OsdMap map, Host host, CancellationToken cancellationToken)
    {
        DfReply.Types.Osd? osd = host.Osds.FirstOrDefault(static o => o.Up);
        if (osd is null)
        {
            return new DiskListing(
                Disks: [],
                Problems: [$"cannot list the current disks of {host.Name}: none of its OSDs is up"]
            );
        }

        ListDisksReply reply;
        try
        {
            reply = await _monitors.CallOsdAsync(
                map,
                new OsdId(osd.Osd_),
                static (o, call) => o.ListDisksAsync(new(), call),
                cancellationToken
            );
        }
        catch (AdminException e)
        {
            return new DiskListing(
                Disks: [],
                Problems: [$"cannot list the disks of {host.Name} through osd.{osd.Osd_}: {e.Message}"]
            );
        }

        IEnumerable<DiskInfo> disks = reply.Disks.Select(disk => new DiskInfo(
            host.Name,
            disk.Path,
            disk.Bytes,
            disk.DeviceClass,
            disk.Model,
            disk.Serial,
            disk.UnavailableReason
        ));
        return new DiskListing([.. disks], Problems: []);
    }

    private sealed record Host(string Name, DfReply.Types.Osd[] Osds);
}

/// <summary>What a host runs and uses after it has joined.</summary>
public sealed record HostJoinOptions
{
    /// <summary>The default of <see cref="Disks"/>.</summary>
    public const uint DefaultDisks = 64;

    /// <summary>
    /// The number of new OSDs that the host's own key may create, at most 1,000. The allowance lasts for 24 hours, or
    /// for the lifetime of the token if that is longer.
    /// </summary>
    public uint Disks { get; init; } = DefaultDisks;

    /// <summary>
    /// Whether the host runs a monitor, which is named after it. A monitor's key grants full access to the cluster.
    /// </summary>
    public bool Monitor { get; init; }

    /// <summary>The pools whose volumes the host may attach and serve. They need not exist yet.</summary>
    public IReadOnlyList<string> Pools { get; init; } = [];

    /// <summary>
    /// OSDs whose disks have been moved to the host. They are moved there in the CRUSH map, and get new keys, as do the
    /// host's own OSDs that are down.
    /// </summary>
    public IReadOnlyList<int> MovedOsds { get; init; } = [];

    /// <summary>
    /// Whether to proceed although the host has volumes open. If another machine redeems the token, their I/O blocks.
    /// </summary>
    public bool Confirm { get; init; }

    /// <summary>The lifetime of the token, at most 30 days.</summary>
    public TimeSpan Lifetime { get; init; } = TimeSpan.FromHours(1);
}

/// <summary>The join token of a host. It is a secret until it has been redeemed.</summary>
/// <param name="Daemons">The monitor and the existing OSDs for which it also yields keys.</param>
public sealed record HostToken(string Host, string Token, IReadOnlyList<string> Daemons)
{
    /// <summary>The grants that the host's client has received. It is empty if the client already had them.</summary>
    public IReadOnlyList<CapabilityChange> CapabilityChanges { get; init; } = [];

    /// <summary>Returns the lines that show an administrator how to use the token.</summary>
    /// <param name="command">The command that reads the token.</param>
    public IEnumerable<string> FormatInstructions(string command, TimeSpan lifetime)
    {
        string daemons = Daemons.Count > 0 ? $" (it also starts {string.Join(", ", Daemons)})" : "";
        yield return $"On {Host}, run this as root within {UnitFormatter.FormatDuration(lifetime)}{daemons}:";
        yield return $"  {command} <<<{Token}";
    }
}

/// <summary>A host and the totals of its OSDs.</summary>
/// <param name="NoOut">The host's OSDs that have the per-OSD noout flag.</param>
/// <param name="AllowedDisks">The number of new OSDs that the host's own key may still create.</param>
/// <param name="AllowanceRemainingMs">The time until that allowance expires, or 0 if there is none.</param>
public sealed record HostInfo(
    string Host,
    IReadOnlyList<int> Osds,
    int Up,
    int In,
    ulong CapacityBytes,
    ulong UsedBytes,
    bool Maintenance,
    IReadOnlyList<int> NoOut,
    uint AllowedDisks,
    ulong AllowanceRemainingMs
);

/// <summary>The disks of several hosts.</summary>
/// <param name="Problems">One sentence for each host that could not be queried.</param>
public sealed record DiskListing(IReadOnlyList<DiskInfo> Disks, IReadOnlyList<string> Problems);

/// <summary>A disk of a host.</summary>
/// <param name="Use">A description of what the disk is used for, or empty if it is free.</param>
public sealed record DiskInfo(
    string Host,
    string Path,
    ulong Bytes,
    string DeviceClass,
    string Model,
    string Serial,
    string Use
)
{
    /// <summary>Whether the disk is available for a new OSD.</summary>
    public bool Free => Use.Length == 0;
}
