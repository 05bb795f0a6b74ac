using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Time;

namespace Cairn.Simulation.Partitions;

/// <summary>
/// A cluster that does nothing but decide which OSDs are up, with the monitors' real state machine and detectors and
/// the default options. Without PGs and clients, it can hold a partition for minutes at little cost.
/// </summary>
internal sealed class PartitionCluster
{
    private const long TickMs = 250;

    private static readonly LivenessOptions Options = new();

    private readonly int[] _hosts;
    private readonly OsdLivenessTracker _tracker = new();
    private readonly ClusterStats _stats = new();
    private MonitorState _state = MonitorState.Empty;
    private int _commandCount;

    /// <param name="hosts">The number of each OSD's host.</param>
    public PartitionCluster(int[] hosts, SeededRandom random)
    {
        _hosts = hosts;
        Network = new PartitionNetwork(hosts);
        Osds = [.. hosts.Select((_, id) => new PartitionOsd(this, new OsdId(id), TickMs * random.NextBelow(4)))];

        Apply(new Change { Genesis = new Genesis { Fsid = WireGuid.Write(new Guid(1, 0, 0, new byte[8])) } });
        foreach (PartitionOsd osd in Osds)
        {
            Run(new Command { OsdCreate = new OsdCreate { Uuid = WireGuid.Write(GetUuid(osd.Id)) } });
        }

        RunFor(2000);
        var pool = new PoolCreate
        {
            Name = "p",
            Size = Math.Min(3, hosts.Distinct().Count()),
            PgNum = 16,
        };
        Run(new Command { PoolCreate = pool });
    }

    public PartitionNetwork Network { get; }

    public PartitionOsd[] Osds { get; }

    public OsdMap Map => _state.Map!;

    public long NowMs { get; private set; }

    /// <summary>The mark-downs and boots so far, in order.</summary>
    public List<string> Changes { get; } = [];

    public PartitionOsd this[OsdId osd] => Osds[osd.Value];

    public void RunFor(long durationMs)
    {
        long endMs = NowMs + durationMs;
        while (NowMs < endMs)
        {
            NowMs += TickMs;
            foreach (PartitionOsd osd in Osds)
            {
                osd.Tick();
            }

            MarkDownFailedOsds();
        }
    }

    public void ChangeLeader()
    {
        _tracker.Clear();
        _stats.Clear();
    }

    public void Report(FailureReport report) => _tracker.AddFailureReport(Map, report, NowMs);

    public void RecordStats(OsdId osd, Epoch upFrom, IEnumerable<OsdId> peers)
    {
        var stat = new OsdStat
        {
            Osd = osd.Value,
            UpFrom = upFrom.Value,
            HeartbeatPeers = { peers.Select(static peer => peer.Value) },
        };
        _stats.Record(Map, stat, [], NowMs);
    }

    /// <summary>Handles a boot request. Returns the epoch from which the OSD is up, or null if it was refused.</summary>
    public Epoch? Boot(OsdId osd, ulong incarnation, OsdId[] reached)
    {
        string address = $"osd{osd.Value}:6800";
        var boot = new OsdBooted
        {
            Osd = osd.Value,
            Uuid = WireGuid.Write(GetUuid(osd)),
            DataAddress = address,
            HeartbeatAddress = address,
            AdminAddress = address,
            Location =
            {
                new CrushLocation { Type = "root", Name = "default" },
                new CrushLocation { Type = "host", Name = $"host{_hosts[osd.Value]}" },
            },
            CrushWeight = 1,
            Incarnation = incarnation,
            FeatureLevel = FeatureLevel.Latest,
            Reached = { reached.Select(static peer => peer.Value) },
        };
        boot = _tracker.WithAllies(Map, boot, NowMs);

        ChangeResult result = Apply(new Change { OsdBooted = boot })[0];
        if (result.Status != CommandStatus.Ok)
        {
            return null;
        }

        Changes.Add($"{NowMs} ms: {osd} is up");
        return new Epoch(result.Epoch);
    }

    private void MarkDownFailedOsds()
    {
        OsdMarkDown[] markDowns = [.. _tracker.Evaluate(Map, _stats, Options, NowMs)];
        if (markDowns.Length > 0)
        {
            Changes.AddRange(markDowns.Select(down => $"{NowMs} ms: osd.{down.Osd} is down: {down.Reason}"));
            Apply([.. markDowns.Select(static down => new Change { OsdMarkDown = down })]);
        }
    }

    private void Run(Command command)
    {
        _commandCount++;
        command.Id = WireGuid.Write(new Guid(_commandCount, 0, 0, new byte[8]));
        command.Session = new CommandSession { Id = command.Id, Stamp = _state.Sessions.Stamp };
        ChangeResult result = Apply(new Change { Command = command })[0];
        if (result.Status != CommandStatus.Ok)
        {
            throw new InvalidOperationException($"{command} failed: {result.Message}");
        }
    }

    private IReadOnlyList<ChangeResult> Apply(params Change[] changes)
    {
        var entry = new LogEntry
        {
            StampUnixMs = EventQueue.UnixStartMs + NowMs,
            ClockMs = EventQueue.UnixStartMs + NowMs,
            FeatureLevel = FeatureLevel.Latest,
            Limits = new Limits
            {
                PgsPerOsdMax = 250,
                FlapDownsMax = (uint)Options.MaxFlapCount,
                FlapPeriodMs = (ulong)Options.FlapPeriodMs,
                FlapDelayMs = (ulong)Options.FlapDelayMs,
            },
            Changes = { changes },
        };
        AppliedEntry applied = _state.Apply(entry);
        _state = applied.State;
        return applied.Results;
    }

    private static Guid GetUuid(OsdId osd) => SimCommands.GetDiskUuid(osd.Value, 0);
}
