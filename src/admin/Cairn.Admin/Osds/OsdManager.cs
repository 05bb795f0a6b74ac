using System.Globalization;
using System.Runtime.CompilerServices;
using Cairn.Admin.Connection;
using Cairn.Hosting.Wire;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging.Wire;
using Google.Protobuf;

namespace Cairn.Admin.Osds;

/// <summary>
/// Manages OSDs. Where a method takes names, each is an OSD ("3" or "osd.3") or a CRUSH bucket, which selects all OSDs
/// in it. Without <c>force</c>, the monitors refuse a change that would leave a PG with fewer than min_size replicas.
/// </summary>
public sealed class OsdManager
{
    private const string NamePrefix = "osd.";

    private readonly MonitorConnection _monitors;

    internal OsdManager(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>The names of the cluster flags.</summary>
    public static IReadOnlyList<string> FlagNames { get; } = [.. OsdMapFlagNames.Names];

    /// <summary>Parses "3" or "osd.3", and returns null for anything else.</summary>
    public static int? ParseId(string text)
    {
        ReadOnlySpan<char> digits = text;
        if (text.StartsWith(NamePrefix, StringComparison.Ordinal))
        {
            digits = digits[NamePrefix.Length..];
        }

        return int.TryParse(digits, NumberStyles.None, provider: null, out int id) ? id : null;
    }

    /// <summary>Gets the OSD map.</summary>
    public Task<OsdMapInfo> GetMapAsync(CancellationToken cancellationToken = default) =>
        _monitors.ReadMapAsync(OsdMapInfo.From, cancellationToken);

    /// <summary>Gets the CRUSH hierarchy with the state of each OSD. OSDs without a location come last.</summary>
    public Task<IReadOnlyList<OsdTreeRow>> GetTreeAsync(CancellationToken cancellationToken = default) =>
        _monitors.ReadMapAsync(OsdTreeRow.From, cancellationToken);

    /// <summary>Gets the utilization of each OSD.</summary>
    public async Task<OsdUsageReport> GetUsageAsync(CancellationToken cancellationToken = default)
    {
        DfReply reply = await _monitors.GetDfAsync(cancellationToken);
        return OsdUsageReport.From(reply);
    }

    /// <summary>Gets the disk and heartbeat latencies of each OSD.</summary>
    public async Task<OsdLatencyReport> GetLatenciesAsync(CancellationToken cancellationToken = default)
    {
        DfReply reply = await _monitors.GetDfAsync(cancellationToken);
        return OsdLatencyReport.From(reply);
    }

    /// <summary>Lists the client operations in flight on an OSD.</summary>
    public async Task<OsdOps> ListOpsAsync(
        int osd,
        bool onlySlow = false,
        CancellationToken cancellationToken = default
    )
    {
        ListOpsReply reply = await QueryOpsAsync(osd, new ListOpsRequest(), cancellationToken);
        return ToOps(reply, onlySlow);
    }

    /// <summary>Lists the slow operations that an OSD has completed.</summary>
    public async Task<HistoricOps> ListHistoricOpsAsync(int osd, CancellationToken cancellationToken = default)
    {
        ListOpsReply reply = await QueryOpsAsync(osd, new ListOpsRequest { History = true }, cancellationToken);
        return ToHistoricOps(reply);
    }

    /// <summary>
    /// Checks whether OSDs, and the monitors on any hosts among the names, can be stopped at the same time.
    /// </summary>
    public Task<SafetyCheck> CheckOkToStopAsync(
        IReadOnlyCollection<string> names,
        CancellationToken cancellationToken = default
    ) => CheckAsync(SafetyCheckKind.Stop, names, cancellationToken);

    /// <summary>Checks whether OSDs can be destroyed without losing data that is still needed.</summary>
    public Task<SafetyCheck> CheckSafeToDestroyAsync(
        IReadOnlyCollection<string> names,
        CancellationToken cancellationToken = default
    ) => CheckAsync(SafetyCheckKind.Destroy, names, cancellationToken);

    /// <summary>Resolves names now, for a change that is made later, such as after a person has confirmed it.</summary>
    /// <exception cref="AdminException">A bucket does not exist, or has no OSDs.</exception>
    public Task<SelectedOsds> SelectAsync(IEnumerable<string> names, CancellationToken cancellationToken = default) =>
        _monitors.SelectOsdsAsync(names, cancellationToken);

    /// <summary>
    /// Marks OSDs out, so that their data moves to other OSDs. They stay out until they are marked in.
    /// </summary>
    public async Task<CommandOutcome> MarkOutAsync(
        IEnumerable<string> names,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        SelectedOsds osds = await _monitors.SelectOsdsAsync(names, cancellationToken);
        return await MarkOutAsync(osds, force, cancellationToken);
    }

    /// <summary>Marks OSDs from <see cref="SelectAsync"/> out.</summary>
    public Task<CommandOutcome> MarkOutAsync(
        SelectedOsds osds,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        OsdOut change = new() { Osds = { osds.Ids }, Force = force };
        return _monitors.ApplyAsync(osds.Bind(new() { OsdOut = change }), cancellationToken);
    }

    /// <summary>Marks OSDs in, so that PGs are mapped to them again.</summary>
    public async Task<CommandOutcome> MarkInAsync(
        IEnumerable<string> names,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        SelectedOsds osds = await _monitors.SelectOsdsAsync(names, cancellationToken);
        return await MarkInAsync(osds, force, cancellationToken);
    }

    /// <summary>Marks OSDs from <see cref="SelectAsync"/> in.</summary>
    public Task<CommandOutcome> MarkInAsync(
        SelectedOsds osds,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        OsdIn change = new() { Osds = { osds.Ids }, Force = force };
        return _monitors.ApplyAsync(osds.Bind(new() { OsdIn = change }), cancellationToken);
    }

    /// <summary>Marks OSDs down. An OSD that is still running is marked up again automatically.</summary>
    public async Task<CommandOutcome> MarkDownAsync(
        IEnumerable<string> names,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        SelectedOsds osds = await _monitors.SelectOsdsAsync(names, cancellationToken);
        OsdDown change = new() { Osds = { osds.Ids }, Force = force };
        return await _monitors.ApplyAsync(osds.Bind(new() { OsdDown = change }), cancellationToken);
    }

    /// <summary>
    /// Sets or unsets noout on specific OSDs, which keeps them from being marked out while they are down.
    /// </summary>
    public async Task<CommandOutcome> SetNoOutAsync(
        IReadOnlyCollection<string> names,
        bool isSet,
        CancellationToken cancellationToken = default
    )
    {
        SelectedOsds osds = await _monitors.SelectOsdsAsync(names, cancellationToken);
        return await SetNoOutAsync(osds, isSet, cancellationToken);
    }

    /// <summary>Sets or unsets noout on OSDs from <see cref="SelectAsync"/>.</summary>
    public async Task<CommandOutcome> SetNoOutAsync(
        SelectedOsds osds,
        bool isSet,
        CancellationToken cancellationToken = default
    )
    {
        OsdMaintenance change = new()
        {
            Osds = { osds.Ids },
            Release = !isSet,
            DisplayName = osds.DisplayName,
        };
        return await _monitors.ApplyAsync(osds.Bind(new() { OsdMaintenance = change }), cancellationToken);
    }

    /// <summary>Sets an OSD's override weight, from 0 (out) to 1.</summary>
    public Task<CommandOutcome> ReweightAsync(
        int osd,
        double weight,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        OsdReweight change = new()
        {
            Osd = osd,
            Weight = weight,
            Force = force,
        };
        return _monitors.ApplyAsync(new() { OsdReweight = change }, cancellationToken);
    }

    /// <summary>Sets how likely an OSD is to be chosen as primary, from 0 to 1.</summary>
    public Task<CommandOutcome> SetPrimaryAffinityAsync(
        int osd,
        double affinity,
        CancellationToken cancellationToken = default
    )
    {
        OsdPrimaryAffinity change = new() { Osd = osd, Affinity = affinity };
        return _monitors.ApplyAsync(new() { OsdPrimaryAffinity = change }, cancellationToken);
    }

    /// <summary>Marks a down OSD as lost, so that PGs stop waiting for it.</summary>
    /// <param name="confirm">Confirms that writes stored only on this OSD may be lost.</param>
    public Task<CommandOutcome> MarkLostAsync(int osd, bool confirm, CancellationToken cancellationToken = default)
    {
        OsdLost change = new() { Osd = osd, Confirm = confirm };
        return _monitors.ApplyAsync(new() { OsdLost = change }, cancellationToken);
    }

    /// <summary>Allocates an OSD ID. Repeating the call with the same UUID returns the same ID.</summary>
    /// <param name="id">The ID to use, or null for the lowest free one.</param>
    public Task<NewOsd> CreateAsync(Guid uuid, int? id = null, CancellationToken cancellationToken = default) =>
        CreateOnHostAsync(uuid, id, host: "", cancellationToken);

    /// <summary>Allocates an OSD ID like <see cref="CreateAsync"/>, but refuses the key of another host.</summary>
    /// <param name="host">The CRUSH host on which the OSD will run, or an empty string if it is not known.</param>
    /// <exception cref="AdminException">
    /// The client has a host key, and that is for another host, or the host has no disk allowance left.
    /// </exception>
    public async Task<NewOsd> CreateOnHostAsync(
        Guid uuid,
        int? id,
        string host,
        CancellationToken cancellationToken = default
    )
    {
        OsdCreate create = new() { Uuid = ByteString.CopyFrom(uuid.ToByteArray(bigEndian: true)), Host = host };
        if (id is not null)
        {
            create.Id = id.Value;
        }

        CommandResult result = await _monitors.ExecuteCommandAsync(new() { OsdCreate = create }, cancellationToken);
        return new NewOsd(result.Osd, uuid, result.Epoch);
    }

    /// <summary>Destroys a down OSD. Its ID and CRUSH location are kept for a replacement.</summary>
    /// <param name="confirm">Whether to proceed even if PGs may still need its data.</param>
    public Task<CommandOutcome> DestroyAsync(
        int osd,
        bool confirm = false,
        CancellationToken cancellationToken = default
    )
    {
        OsdDestroy change = new() { Osd = osd, Confirm = confirm };
        return _monitors.ApplyAsync(new() { OsdDestroy = change }, cancellationToken);
    }

    /// <summary>
    /// Removes down OSDs from the OSD map and the CRUSH map, one at a time, and then any bucket among the names.
    /// </summary>
    /// <inheritdoc cref="DestroyAsync"/>
    public async IAsyncEnumerable<CommandOutcome> RemoveAsync(
        IReadOnlyCollection<string> names,
        bool confirm = false,
        [EnumeratorCancellation] CancellationToken cancellationToken = default
    )
    {
        SelectedOsds osds = await _monitors.SelectOsdsAsync(names, cancellationToken);
        foreach (int osd in osds.Ids)
        {
            OsdRemove remove = new() { Osd = osd, Confirm = confirm };
            Command command = new() { OsdRemove = remove };
            command.Expect(ResourceKind.Osd, osds.GetReference(osd));
            yield return await _monitors.ApplyAsync(command, cancellationToken);
        }

        foreach (string bucket in names.Where(IsBucketName))
        {
            yield return await _monitors.ApplyAsync(new() { CrushRemove = new() { Item = bucket } }, cancellationToken);
        }
    }

    /// <summary>Sets and unsets cluster flags. See <see cref="FlagNames"/>.</summary>
    public Task<CommandOutcome> ChangeFlagsAsync(
        IEnumerable<string> set,
        IEnumerable<string> unset,
        CancellationToken cancellationToken = default
    )
    {
        ChangeFlags change = new() { Set = { set }, Unset = { unset } };
        return _monitors.ApplyAsync(new() { ChangeFlags = change }, cancellationToken);
    }

    /// <summary>
    /// Sets the full ratios, as ascending fractions of an OSD's capacity. A null ratio is left unchanged.
    /// </summary>
    public Task<CommandOutcome> SetFullRatiosAsync(
        double? nearfull,
        double? backfillfull,
        double? full,
        CancellationToken cancellationToken = default
    )
    {
        SetFullRatios ratios = new();
        if (nearfull is not null)
        {
            ratios.Nearfull = nearfull.Value;
        }

        if (backfillfull is not null)
        {
            ratios.Backfillfull = backfillfull.Value;
        }

        if (full is not null)
        {
            ratios.Full = full.Value;
        }

        return _monitors.ApplyAsync(new() { SetFullRatios = ratios }, cancellationToken);
    }

    /// <summary>
    /// Blocklists a client, and returns when all running OSDs reject its operations, including queued ones.
    /// </summary>
    /// <param name="client">A client ("client.backup"), or one process of it ("client.backup:1234567").</param>
    /// <param name="confirm">Whether to proceed even if it has volumes open, whose I/O then fails.</param>
    /// <exception cref="AdminException">
    /// An OSD did not acknowledge the change, and may still serve the client.
    /// </exception>
    public async Task<CommandOutcome> AddToBlocklistAsync(
        string client,
        TimeSpan duration,
        bool confirm = false,
        CancellationToken cancellationToken = default
    )
    {
        BlocklistAdd change = new()
        {
            Entity = client,
            DurationMs = (ulong)duration.TotalMilliseconds,
            Confirm = confirm,
        };
        CommandOutcome outcome = await _monitors.ApplyAsync(new() { BlocklistAdd = change }, cancellationToken);

        using OsdAdminClients osds = new(_monitors);
        EpochWaiter waiter = new(_monitors, osds);
        IReadOnlyList<OsdId> unconfirmed = await waiter.WaitAsync(new Epoch(outcome.Epoch), cancellationToken);
        if (unconfirmed.Count > 0)
        {
            throw new AdminException(
                ErrorCode.OutcomeUnknown,
                $"{outcome.Message}, but {string.Join(", ", unconfirmed)} did not acknowledge the change "
                    + "and may still accept the client's operations; run this command again, or mark those OSDs down"
            );
        }

        return outcome;
    }

    /// <summary>Removes a client from the blocklist.</summary>
    public Task<CommandOutcome> RemoveFromBlocklistAsync(
        string client,
        CancellationToken cancellationToken = default
    ) => _monitors.ApplyAsync(new() { BlocklistRemove = new() { Entity = client } }, cancellationToken);

    /// <summary>Gets the blocklisted clients, and when their entries expire.</summary>
    public async Task<IReadOnlyDictionary<string, DateTimeOffset>> GetBlocklistAsync(
        CancellationToken cancellationToken = default
    )
    {
        OsdMap map = await _monitors.GetMapAsync(cancellationToken);

        // Entries expire by the monitors' own clock, so their times are converted to this host's wall clock.
        MonStatReply monStat = await _monitors.GetMonStatAsync(cancellationToken);
        DateTimeOffset clockOrigin = _monitors.Time.GetUtcNow().AddMilliseconds(-monStat.ClockMs);
        return map.Blocklist.ToDictionary(static entry => entry.Key, entry => clockOrigin.AddMilliseconds(entry.Value));
    }

    internal static OsdOps ToOps(ListOpsReply reply, bool onlySlow)
    {
        IEnumerable<InFlightOp> ops = reply.Ops.Select(op => new InFlightOp(
            op.Request,
            op.Pg,
            op.Object,
            op.Steps,
            op.Client,
            op.State,
            op.AgeMs,
            Slow: op.AgeMs >= reply.ComplaintMs
        ));
        if (onlySlow)
        {
            ops = ops.Where(static op => op.Slow);
        }

        return new OsdOps(reply.ComplaintMs, [.. ops]);
    }

    internal static HistoricOps ToHistoricOps(ListOpsReply reply)
    {
        IEnumerable<HistoricOp> ops = reply.Ops.Select(static op => new HistoricOp(
            op.ArrivedUnixMs,
            TookMs: op.AgeMs,
            op.QueuedMs,
            op.Request,
            op.Client,
            op.Pg,
            op.Object,
            op.Steps,
            Outcome: op.State
        ));
        return new HistoricOps(reply.HistoryThresholdMs, [.. ops]);
    }

    private static bool IsBucketName(string name) => ParseId(name) is null;

    private async Task<ListOpsReply> QueryOpsAsync(int osd, ListOpsRequest request, CancellationToken cancellationToken)
    {
        OsdMap map = await _monitors.GetMapAsync(cancellationToken);
        return await _monitors.CallOsdAsync(
            map,
            new OsdId(osd),
            (o, call) => o.ListOpsAsync(request, call),
            cancellationToken
        );
    }

    private Task<SafetyCheck> CheckAsync(
        SafetyCheckKind kind,
        IReadOnlyCollection<string> names,
        CancellationToken cancellationToken
    )
    {
        SafetyRequest request = new()
        {
            Kind = kind,
            Osds = { names.Select(ParseId).OfType<int>() },
            Buckets = { names.Where(IsBucketName) },
        };
        return SafetyCheck.RunAsync(_monitors, request, cancellationToken);
    }
}
