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
    private readonly MonitorConnection _monitors;

    internal OsdManager(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>The names of the cluster flags.</summary>
    public static IReadOnlyList<string> FlagNames { get; } = [.. OsdMapFlagNames.Names];

    /// <summary>Parses "3" or "osd.3", and returns null for anything else.</summary>
    public static int? ParseId(string text) =>
        int.TryParse(
            text.AsSpan(text.StartsWith("osd.", StringComparison.Ordinal) ? 4 : 0),
            NumberStyles.None,
            null,
            out int id
        )
            ? id
            : null;

    /// <summary>Gets the OSD map.</summary>
    public Task<OsdMapInfo> GetMapAsync(CancellationToken cancellationToken = default) =>
        _monitors.ReadMapAsync(OsdMapInfo.From, cancellationToken);

    /// <summary>Gets the CRUSH hierarchy with the state of each OSD. OSDs without a location come last.</summary>
    public Task<IReadOnlyList<OsdTreeRow>> GetTreeAsync(CancellationToken cancellationToken = default) =>
        _monitors.ReadMapAsync(OsdTreeRow.From, cancellationToken);

    /// <summary>Gets the utilization of each OSD.</summary>
    public async Task<OsdUsageReport> GetUsageAsync(CancellationToken cancellationToken = default) =>
        OsdUsageReport.From(await _monitors.GetDfAsync(cancellationToken));

    /// <summary>Gets the disk and heartbeat latencies of each OSD.</summary>
    public async Task<OsdLatencyReport> GetLatenciesAsync(CancellationToken cancellationToken = default) =>
        OsdLatencyReport.From(await _monitors.GetDfAsync(cancellationToken));

    /// <summary>Lists the client operations in flight on an OSD.</summary>
    public async Task<OsdOps> ListOpsAsync(
        int osd,
        bool onlySlow = false,
        CancellationToken cancellationToken = default
    ) =>
        ToOps(
            await _monitors.CallOsdAsync(
                await _monitors.GetMapAsync(cancellationToken),
                new(osd),
                static (o, call) => o.ListOpsAsync(new(), call),
                cancellationToken
            ),
            onlySlow
        );

    /// <summary>Lists the slow operations that an OSD has completed.</summary>
    public async Task<HistoricOps> ListHistoricOpsAsync(int osd, CancellationToken cancellationToken = default) =>
        ToHistoricOps(
            await _monitors.CallOsdAsync(
                await _monitors.GetMapAsync(cancellationToken),
                new(osd),
                static (o, call) => o.ListOpsAsync(new() { History = true }, call),
                cancellationToken
            )
        );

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

    /// <summary>
    /// Marks OSDs out, so that their data moves to other OSDs. They stay out until they are marked in.
    /// </summary>
    public Task<CommandOutcome> MarkOutAsync(
        IEnumerable<string> names,
        bool force = false,
        CancellationToken cancellationToken = default
    ) =>
        ApplyAsync(
            names,
            osds =>
                new()
                {
                    OsdOut = new() { Osds = { osds }, Force = force },
                },
            cancellationToken
        );

    /// <summary>Marks OSDs in, so that PGs are mapped to them again.</summary>
    public Task<CommandOutcome> MarkInAsync(
        IEnumerable<string> names,
        bool force = false,
        CancellationToken cancellationToken = default
    ) =>
        ApplyAsync(
            names,
            osds =>
                new()
                {
                    OsdIn = new() { Osds = { osds }, Force = force },
                },
            cancellationToken
        );

    /// <summary>Marks OSDs down. An OSD that is still running is marked up again automatically.</summary>
    public Task<CommandOutcome> MarkDownAsync(
        IEnumerable<string> names,
        bool force = false,
        CancellationToken cancellationToken = default
    ) =>
        ApplyAsync(
            names,
            osds =>
                new()
                {
                    OsdDown = new() { Osds = { osds }, Force = force },
                },
            cancellationToken
        );

    /// <summary>
    /// Sets or unsets noout on specific OSDs, which keeps them from being marked out while they are down.
    /// </summary>
    public Task<CommandOutcome> SetNoOutAsync(
        IReadOnlyCollection<string> names,
        bool isSet,
        CancellationToken cancellationToken = default
    ) =>
        ApplyAsync(
            names,
            osds =>
                new()
                {
                    OsdMaintenance = new()
                    {
                        Osds = { osds },
                        Release = !isSet,
                        DisplayName = string.Join(' ', names),
                    },
                },
            cancellationToken
        );

    /// <summary>Sets an OSD's override weight, from 0 (out) to 1.</summary>
    public Task<CommandOutcome> ReweightAsync(
        int osd,
        double weight,
        bool force = false,
        CancellationToken cancellationToken = default
    ) =>
        _monitors.ApplyAsync(
            new()
            {
                OsdReweight = new()
                {
                    Osd = osd,
                    Weight = weight,
                    Force = force,
                },
            },
            cancellationToken
        );

    /// <summary>Sets how likely an OSD is to be chosen as primary, from 0 to 1.</summary>
    public Task<CommandOutcome> SetPrimaryAffinityAsync(
        int osd,
        double affinity,
        CancellationToken cancellationToken = default
    ) =>
        _monitors.ApplyAsync(
            new()
            {
                OsdPrimaryAffinity = new() { Osd = osd, Affinity = affinity },
            },
            cancellationToken
        );

    /// <summary>Marks a down OSD as lost, so that PGs stop waiting for it.</summary>
    /// <param name="confirm">Confirms that writes stored only on this OSD may be lost.</param>
    public Task<CommandOutcome> MarkLostAsync(int osd, bool confirm, CancellationToken cancellationToken = default) =>
        _monitors.ApplyAsync(
            new()
            {
                OsdLost = new() { Osd = osd, Confirm = confirm },
            },
            cancellationToken
        );

    /// <summary>Allocates an OSD ID. Repeating the call with the same UUID returns the same ID.</summary>
    /// <param name="id">The ID to use, or null for the lowest free one.</param>
    public async Task<NewOsd> CreateAsync(Guid uuid, int? id = null, CancellationToken cancellationToken = default)
    {
        OsdCreate create = new() { Uuid = ByteString.CopyFrom(uuid.ToByteArray(bigEndian: true)) };
        if (id is { } requested)
        {
            create.Id = requested;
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
    ) =>
        _monitors.ApplyAsync(
            new()
            {
                OsdDestroy = new() { Osd = osd, Confirm = confirm },
            },
            cancellationToken
        );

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
        foreach (int osd in await _monitors.SelectOsdsAsync(names, cancellationToken))
        {
            yield return await _monitors.ApplyAsync(
                new()
                {
                    OsdRemove = new() { Osd = osd, Confirm = confirm },
                },
                cancellationToken
            );
        }

        foreach (string bucket in names.Where(static name => ParseId(name) is null))
        {
            yield return await _monitors.ApplyAsync(new() { CrushRemove = new() { Item = bucket } }, cancellationToken);
        }
    }

    /// <summary>Sets and unsets cluster flags. See <see cref="FlagNames"/>.</summary>
    public Task<CommandOutcome> ChangeFlagsAsync(
        IEnumerable<string> set,
        IEnumerable<string> unset,
        CancellationToken cancellationToken = default
    ) =>
        _monitors.ApplyAsync(
            new()
            {
                ChangeFlags = new() { Set = { set }, Unset = { unset } },
            },
            cancellationToken
        );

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
        ratios.MergeFrom(nearfull is { } n ? new SetFullRatios { Nearfull = n } : null);
        ratios.MergeFrom(backfillfull is { } b ? new SetFullRatios { Backfillfull = b } : null);
        ratios.MergeFrom(full is { } f ? new SetFullRatios { Full = f } : null);
        return _monitors.ApplyAsync(new() { SetFullRatios = ratios }, cancellationToken);
    }

    /// <summary>
    /// Blocklists a client, and returns when all running OSDs reject its operations, including queued ones.
    /// </summary>
    /// <param name="client">A client ("client.backup"), or one process of it ("client.backup:1234567").</param>
    /// <exception cref="AdminException">
    /// An OSD did not acknowledge the change, and may still serve the client.
    /// </exception>
    public async Task<CommandOutcome> AddToBlocklistAsync(
        string client,
        TimeSpan duration,
        CancellationToken cancellationToken = default
    )
    {
        CommandOutcome added = await _monitors.ApplyAsync(
            new()
            {
                BlocklistAdd = new() { Entity = client, DurationMs = (ulong)duration.TotalMilliseconds },
            },
            cancellationToken
        );
        using OsdAdminClients osds = new(_monitors);
        IReadOnlyList<OsdId> unconfirmed = await new EpochWaiter(_monitors, osds).WaitAsync(
            new Epoch(added.Epoch),
            cancellationToken
        );
        return unconfirmed.Count == 0
            ? added
            : throw new AdminException(
                ErrorCode.OutcomeUnknown,
                $"{added.Message}, but {string.Join(", ", unconfirmed)} did not acknowledge the change and may still accept the client's "
                    + "operations; run this command again, or mark those OSDs down"
            );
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

        // Entries expire by the monitors' own clock.
        long clockMs = (await _monitors.GetMonStatAsync(cancellationToken)).ClockMs;
        DateTimeOffset zero = _monitors.Time.GetUtcNow().AddMilliseconds(-clockMs);
        return map.Blocklist.ToDictionary(static b => b.Key, b => zero.AddMilliseconds(b.Value));
    }

    internal static OsdOps ToOps(ListOpsReply reply, bool onlySlow) =>
        new(
            reply.ComplaintMs,
            [
                .. reply
                    .Ops.Select(o => new InFlightOp(
                        o.Request,
                        o.Pg,
                        o.Object,
                        o.Steps,
                        o.Client,
                        o.State,
                        o.AgeMs,
                        o.AgeMs >= reply.ComplaintMs
                    ))
                    .Where(o => o.Slow || !onlySlow),
            ]
        );

    internal static HistoricOps ToHistoricOps(ListOpsReply reply) =>
        new(
            reply.HistoryThresholdMs,
            [
                .. reply.Ops.Select(o => new HistoricOp(
                    o.ArrivedUnixMs,
                    o.AgeMs,
                    o.QueuedMs,
                    o.Request,
                    o.Client,
                    o.Pg,
                    o.Object,
                    o.Steps,
                    o.State
                )),
            ]
        );

    private Task<SafetyCheck> CheckAsync(
        SafetyCheckKind kind,
        IReadOnlyCollection<string> names,
        CancellationToken cancellationToken
    ) =>
        SafetyCheck.RunAsync(
            _monitors,
            new()
            {
                Kind = kind,
                Osds = { names.Select(ParseId).OfType<int>() },
                Buckets = { names.Where(static n => ParseId(n) is null) },
            },
            cancellationToken
        );

    private async Task<CommandOutcome> ApplyAsync(
        IEnumerable<string> names,
        Func<int[], Command> create,
        CancellationToken cancellationToken
    ) =>
        await _monitors.ApplyAsync(
            create(await _monitors.SelectOsdsAsync(names, cancellationToken)),
            cancellationToken
        );
}
