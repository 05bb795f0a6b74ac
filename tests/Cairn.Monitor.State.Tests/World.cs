using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Invariants;
using Cairn.Monitor.State.Records;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;

namespace Cairn.Monitor.State.Tests;

/// <summary>A monitor state that is driven by log entries, with a clock that the test advances.</summary>
internal sealed class World
{
    private ulong _ids;

    /// <param name="featureLevel">The feature level at which the log is written.</param>
    public World(uint featureLevel = FeatureLevel.Latest)
    {
        LogFeatureLevel = featureLevel;
        Apply(new Change { Genesis = new Genesis { Fsid = WireGuid.Write(Fsid) } });
    }

    public Limits Limits { get; } =
        new()
        {
            PgsPerOsdMax = 250,
            FlapDownsMax = 2,
            FlapPeriodMs = 600_000,
            FlapDelayMs = 10_000,
            LogBytesMax = 20_000,
            LogAgeMaxMs = 86_400_000,
        };

    public static Guid Fsid { get; } = new(1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11);

    public uint LogFeatureLevel { get; set; }

    public MonitorState State { get; set; } = MonitorState.Empty;

    public OsdMap Map => State.Map!;

    public long NowMs { get; set; } = 1_000_000;

    /// <summary>The error of the leader's wall clock.</summary>
    public long WallAheadMs { get; set; }

    public List<LogEntry> Log { get; } = [];

    public List<StateEvent> Events { get; } = [];

    /// <summary>Checking a large state after each entry would take quadratic time in the tests of limits.</summary>
    private bool IsSmall =>
        Log.Count <= 500
        && State.Volumes.Pools.Values.All(static p => p.Volumes.Count <= 100)
        && State.Volumes.UnattendedCounts.Values.Sum() <= 1000;

    /// <summary>Creates a cluster of up OSDs, each on its own host unless specified otherwise.</summary>
    /// <param name="featureLevel">The feature level that the OSDs announce.</param>
    /// <param name="logFeatureLevel">The feature level at which the log is written.</param>
    public static World WithOsds(
        int count,
        int perHost = 1,
        uint featureLevel = FeatureLevel.Latest,
        uint logFeatureLevel = FeatureLevel.Latest
    )
    {
        World world = new(logFeatureLevel);
        for (int i = 0; i < count; i++)
        {
            world.Command(new Command { OsdCreate = new OsdCreate { Uuid = WireGuid.Write(GetUuid(i)) } });
        }

        var boots = new Change[count];
        for (int i = 0; i < count; i++)
        {
            boots[i] = new Change { OsdBooted = CreateBoot(i, host: $"host{i / perHost}", featureLevel: featureLevel) };
        }

        world.Apply(boots);
        return world;
    }

    public IReadOnlyList<ChangeResult> Apply(params Change[] changes)
    {
        LogEntry entry = new()
        {
            StampUnixMs = NowMs + WallAheadMs,
            ClockMs = NowMs,
            Limits = Limits,
            FeatureLevel = LogFeatureLevel,
        };
        entry.Changes.AddRange(changes);
        Log.Add(entry);
        AppliedEntry applied = State.Apply(entry);
        if (IsSmall)
        {
            StateInvariants.Check(State, applied.State);
            RequireSameStateOnFollowers(entry, applied);
        }

        State = applied.State;
        Events.AddRange(applied.Events);
        return applied.Results;
    }

    /// <summary>The leader keeps the state of its trial, although the followers never see the refused commands.</summary>
    private void RequireSameStateOnFollowers(LogEntry entry, AppliedEntry trial)
    {
        if (entry.FeatureLevel < FeatureLevel.Release02 || trial.Results.All(static r => r.Status == CommandStatus.Ok))
        {
            return;
        }

        LogEntry logged = entry.Clone();
        RefusedCommandFilter.ReplaceRefusedCommands(logged, trial);

        Assert.All(logged.Changes.Zip(trial.Results), static pair =>
            Assert.True(pair.First.Command is null || pair.Second.Status == CommandStatus.Ok, pair.Second.Message)
        );
        Assert.True(
            MonitorStateCodec
                .Encode(trial.State)
                .AsSpan()
                .SequenceEqual(MonitorStateCodec.Encode(State.Apply(logged).State))
        );
    }

    public ChangeResult Command(Command command) => Apply(Change(command))[0];

    public Change Change(Command command)
    {
        Command copy = command.Clone();
        if (copy.Id.IsEmpty)
        {
            _ids++;
            copy.Id = WireGuid.Write(new Guid((int)_ids, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0));
        }

        copy.Session ??= new CommandSession { Id = copy.Id, Stamp = State.Sessions.Stamp };

        Sender sender = new() { Entity = "client.admin", CommandLine = CommandFormatter.Format(copy, State) };
        return new Change { Command = copy, Sender = sender };
    }

    public ChangeResult CreatePool(string name, int size = 3, uint pgNum = 8) =>
        Command(
            new Command
            {
                PoolCreate = new PoolCreate
                {
                    Name = name,
                    Size = size,
                    PgNum = pgNum,
                },
            }
        );

    public ChangeResult CreateErasurePool(string name, int k, int m) =>
        Command(
            new Command
            {
                PoolCreate = new()
                {
                    Name = name,
                    Kind = PoolKind.Erasure,
                    DataShards = (uint)k,
                    Size = k + m,
                    PgNum = 8,
                },
            }
        );

    public ChangeResult MarkDown(int osd, DownCause cause = DownCause.ProcessGone) =>
        Apply(
            new Change
            {
                OsdMarkDown = new OsdMarkDown
                {
                    Osd = osd,
                    UpFrom = Osd(osd).UpFrom.Value,
                    Cause = cause,
                },
            }
        )[0];

    public ChangeResult Reboot(int osd, ulong incarnation = 2) =>
        Apply(new Change { OsdBooted = CreateBoot(osd, incarnation) })[0];

    /// <summary>Marks a namespace for removal, as the catalog does with that of a volume.</summary>
    public void StartPurge(NamespaceId id)
    {
        NamespaceState removed = new(id) { Removal = new NamespaceTrashInfo(NowMs, NowMs, "") };
        State = State with { Map = Map.WithNamespace(removed, Map.Epoch) };
        Apply(new Change { Expire = new Expire() });
    }

    public OsdState Osd(int osd) => Map.GetOsd(new OsdId(osd))!;

    public static OsdBooted CreateBoot(
        int osd,
        ulong incarnation = 1,
        string? host = null,
        uint featureLevel = FeatureLevel.Latest
    ) =>
        new()
        {
            Osd = osd,
            Uuid = WireGuid.Write(GetUuid(osd)),
            DataAddress = $"10.0.0.{osd}:6800",
            HeartbeatAddress = $"10.0.0.{osd}:6800",
            AdminAddress = $"10.0.0.{osd}:6801",
            Incarnation = incarnation,
            CrushWeight = 1,
            FeatureLevel = featureLevel,
            Location =
            {
                new CrushLocation { Type = "host", Name = host ?? $"host{osd}" },
                new CrushLocation { Type = "root", Name = "default" },
            },
        };

    public static Guid GetUuid(int osd) => new(osd + 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 9);
}
