using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Losses;
using Cairn.Maps.Monitors;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Remedies;
using Cairn.Monitor.State.Stats;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Monitor.State.Tests;

/// <summary>Typical situations for each health check, from which the remedies in the health guide are derived.</summary>
internal static class RemedyExamples
{
    private const string Degraded = "active+undersized+degraded";
    private const string ServiceId = "5f3a9c01";

    private static readonly HealthSubject Osd = Subject(HealthSubjectKind.Osd, "osd.1");
    private static readonly HealthSubject Monitor = Subject(HealthSubjectKind.Monitor, "mon.host1");
    private static readonly HealthSubject Client = Subject(HealthSubjectKind.Client, "client.app");
    private static readonly HealthSubject Service = Subject(HealthSubjectKind.Service, ServiceId);
    private static readonly HealthSubject Pg = Subject(HealthSubjectKind.Pg, "1.0");
    private static readonly HealthSubject Pool = Subject(HealthSubjectKind.Pool, "data");
    private static readonly HealthSubject Host = Subject(HealthSubjectKind.Host, "host1");
    private static readonly HealthSubject Operation = Subject(HealthSubjectKind.Operation, "3");

    /// <summary>Returns the remedies of a check in each of its situations.</summary>
    public static IEnumerable<Remedy[]> For(string code) =>
        GetSituations(code)
            .Select(input =>
                new RemedyCatalog(input).For(new HealthCheck { Code = code, Subjects = { GetSubjects(code) } })
            );

    /// <summary>Returns the remedies of typical errors, each with its code.</summary>
    public static (string Code, Remedy[] Remedies)[] ForErrors()
    {
        Command stop = new() { OsdDown = new() };
        Command destroy = new() { OsdDestroy = new() };
        Command create = new() { PoolCreate = new() { Name = "vms" } };
        Command addDisk = new() { OsdCreate = new() { CreatedBy = "client.host1" } };
        Command replace = new()
        {
            OperationStart = new() { Kind = OperationKind.Replace, Osds = { 1 } },
        };
        return
        [
            Refusal(ErrorCode.UnsafeToStop, stop, Down(Degraded)),
            Refusal(ErrorCode.UnsafeToStop, stop, Running()),
            Refusal(ErrorCode.UnsafeToDestroy, destroy, Down(Degraded)),
            Refusal(ErrorCode.InsufficientCapacity, replace, Running()),
            Refusal(ErrorCode.PlacementImpossible, create, WithOneLargeHost()),
            Refusal(ErrorCode.DiskNotAllowed, addDisk, WithHostKey()),
            (ErrorCode.MonitorUnreachable.GetName(), QuorumRemedies.For(["host1"], ["host2", "host3"])),
            (ErrorCode.MonitorUnreachable.GetName(), QuorumRemedies.For([], [])),
        ];

        static (string, Remedy[]) Refusal(ErrorCode code, Command command, HealthInput input) =>
            (code.GetName(), new RemedyCatalog(input).ForRefusal(command, code));
    }

    public static World CreateWorld()
    {
        World world = World.WithOsds(3);
        world.CreatePool("data");
        return world;
    }

    /// <summary>Returns an input in which the only PG has a state, and a complete replica on each running OSD.</summary>
    public static HealthInput CreateInput(World world, string pgState)
    {
        PgId pg = new(world.Map.Pools.Keys.First(), 0);
        PgMapping mapping = world.Map.MapPg(pg);
        PgStat stat = new()
        {
            State = pgState,
            ObjectsUnfound = pgState.Contains("unfound", StringComparison.Ordinal) ? 1u : 0u,
            CompleteReplicas = { mapping.Acting.Select(static osd => osd.Value) },
        };
        PgView view = new(pg, stat, pgState, PgStateNames.Parse(pgState), mapping);
        return new HealthInput(world.State, world.Map, [view], new ClusterStats(), ["a"], ["a"], 3, 60_000);
    }

    private static HealthInput WithHostKey()
    {
        World world = CreateWorld();
        HostGrant grant = new() { Hosts = { "host1" }, Add = true };
        world.Command(new Command { HostGrant = grant });
        return CreateInput(world, "active+clean");
    }

    private static HealthInput WithMovedDisk()
    {
        World world = CreateWorld();
        world.MarkDown(1);
        world.Apply(new Wire.Change { OsdBooted = World.CreateBoot(1, incarnation: 2, host: "host4") });
        return CreateInput(world, "active+clean");
    }

    private static HealthInput WithOneLargeHost()
    {
        World world = CreateWorld();
        world.Command(
            new Command
            {
                CrushReweight = new() { Item = "osd.0", Weight = 60 },
            }
        );
        return CreateInput(world, "active+clean");
    }

    public static HealthInput WithOrphanedPgs()
    {
        HealthInput input = Running();
        OsdStat report = new()
        {
            Osd = 1,
            UpFrom = input.Map.GetOsd(new OsdId(1))!.UpFrom.Value,
            OrphanedPgs = 1,
        };
        input.Stats.Record(input.Map, report, [], nowMs: 0);
        return input;
    }

    /// <summary>
    /// Returns an input in which a PG of 10 bytes cannot be backfilled to the last OSD of its up set. Of the three OSDs
    /// outside that set, the last is the emptiest.
    /// </summary>
    public static HealthInput WithBlockedBackfill()
    {
        World world = World.WithOsds(6);
        world.CreatePool("data");
        HealthInput input = CreateInput(world, "active+remapped+backfill_toofull");
        PgView view = input.Pgs[0];
        view.Stat!.Bytes = 10;

        OsdId[] others = [.. Enumerable.Range(0, 6).Select(static id => new OsdId(id)).Except(view.Mapping.Up)];
        ReportUsage(input, view.Mapping.Up[^1], percent: 93);
        ReportUsage(input, others[1], percent: 60);
        ReportUsage(input, others[2], percent: 50);
        PgMapping mapping = view.Mapping with { Acting = view.Mapping.Up.SetItem(2, others[0]) };
        return input with { Pgs = [view with { Mapping = mapping }] };
    }

    /// <summary>Records the usage of an OSD that has a capacity of 100 bytes.</summary>
    public static void ReportUsage(HealthInput input, OsdId osd, ulong percent, bool isFull = false)
    {
        OsdStat report = new()
        {
            Osd = osd.Value,
            UpFrom = input.Map.GetOsd(osd)!.UpFrom.Value,
            CapacityBytes = 100,
            UsedBytes = percent,
            AvailableBytes = 100 - percent,
            Full = isFull,
        };
        input.Stats.Record(input.Map, report, [], nowMs: 0);
    }

    /// <summary>Returns an input in which the only PG has two of its three copies on host0, and stays there.</summary>
    public static HealthInput WithTwoCopiesOnOneHost(Func<Pool, Pool> changePool)
    {
        World world = World.WithOsds(6, perHost: 2);
        world.CreatePool("data");
        HealthInput input = WithPool(CreateInput(world, "active+clean"), changePool);
        OsdId first = new(0);
        PgMapping mapping = new([first, new(1), new(2)], first, [first, new(1), new(2)], first);
        return input with { Pgs = [input.Pgs[0] with { Mapping = mapping }] };
    }

    public static HealthInput WithPool(HealthInput input, Func<Pool, Pool> change)
    {
        Pool pool = change(input.Map.FindPool("data")!);
        return input with { Map = input.Map with { Pools = input.Map.Pools.SetItem(pool.Id, pool) } };
    }

    private static HealthInput[] GetSituations(string code) =>
        code switch
        {
            "PG_AVAILABILITY" =>
            [
                Running("peering"),
                Down("undersized+degraded+peered"),
                Down("down"),
                WithPendingLoss(),
                WithSilentOsd(),
            ],
            "DATA_LOST" => [WithRecordedLoss()],
            "OBJECT_UNFOUND" => [Down("active+recovery_unfound")],
            "PG_DEGRADED" => [Running("active+recovering+degraded"), Down(Degraded)],
            "OSD_DOWN" => [Down(Degraded), Down("down")],
            "OSD_SLOW_DISK" =>
            [
                WithSlowDisk(Running(), SlowDiskState.Avoided),
                WithSlowDisk(Down(Degraded), SlowDiskState.Held),
            ],
            "OSD_HOST_DOWN" or "FAILED_DAEMON" => [Down(Degraded)],
            "PG_DAMAGED" => [Running(), WithUnrepairableObject()],
            "OSD_NEARFULL" or "OSD_BACKFILLFULL" or "POOL_BACKFILLFULL" => [WithOverloadedOsd()],
            "OSD_WRITES_THROTTLED" => [WithOverloadedOsd()],
            "PG_BACKFILL_FULL" => [WithBlockedBackfill()],
            "POOL_NOT_FAULT_TOLERANT" =>
            [
                WithPool(Running(), static pool => pool with { MinSize = pool.Size }),
                WithTwoCopiesOnOneHost(static pool => pool),
                WithTwoCopiesOnOneHost(static pool => pool with { Type = PoolType.Erasure, DataShards = 2 }),
            ],
            "LOW_RECOVERY_SPACE" or "OSD_FULL" or "PG_RECOVERY_FULL" => [WithOverloadedOsd()],
            "OSD_HOST_MISMATCH" => [WithMovedDisk()],
            "PG_ORPHANED" => [WithOrphanedPgs()],
            "TOO_FEW_OSDS" => [WithDataOnOutOsd()],
            "MON_NOT_JOINED" => [Running(), WithMovingMonitor()],
            "SERVICE_DOWN" => [WithService()],
            "OPERATION_STALLED" => [WithOperation(OperationKind.Import)],
            "OPERATION_FAILED" =>
            [
                WithOperation(OperationKind.Import),
                WithOperation(OperationKind.Export),
                WithOperation(OperationKind.Flatten),
            ],
            _ => [Running()],
        };

    private static HealthSubject[] GetSubjects(string code) =>
        code switch
        {
            "PG_DAMAGED" or "OBJECT_UNFOUND" or "PG_NOT_SCRUBBED" or "PG_NOT_DEEP_SCRUBBED" => [Pg],
            "MON_DOWN" or "MON_DISK_LOW" or "MON_DISK_CRIT" or "MON_NOT_JOINED" or "MON_KEY_REVOKED" => [Monitor],
            "OSD_HOST_DOWN" or "HOST_IN_MAINTENANCE" => [Host],
            "POOL_NO_REDUNDANCY" or "POOL_WEAK_REDUNDANCY" or "POOL_NOT_FAULT_TOLERANT" => [Pool],
            "POOL_FULL" or "POOL_NEAR_FULL" => [Subject(HealthSubjectKind.ByteQuota, "data")],
            "OPERATION_FAILED" or "OPERATION_STALLED" => [Operation],
            "CLIENT_CERTIFICATE_EXPIRING" or "CLIENT_PREFIX_EMPTY" or "SECRET_STORE_FULL" => [Client],
            "SERVICE_CERTIFICATE_EXPIRING" => [Service, Client],
            "SERVICE_DOWN" => [Service],
            "DAEMON_METRICS_UNAVAILABLE" or "CLIENT_EXCEEDS_LIMITS" => [Osd, Client],
            "OSDMAP_FLAGS" => [Subject(HealthSubjectKind.ClusterFlag, "noout")],
            "VOLUME_DAMAGED" => [Subject(HealthSubjectKind.Volume, "vms/db")],
            "RECENT_CRASH" => [Subject(HealthSubjectKind.Crash, "osd.1-20261222-111238")],
            _ => [Osd],
        };

    private static HealthSubject Subject(HealthSubjectKind kind, string name) => new() { Kind = kind, Name = name };

    private static HealthInput Running(string pgState = "active+clean") => CreateInput(CreateWorld(), pgState);

    private static HealthInput WithUnrepairableObject()
    {
        HealthInput input = Running("active+clean+inconsistent");
        PgStat stat = input.Pgs[0].Stat!;
        stat.ScrubErrors = 3;
        stat.UnrepairableScrubErrors = 3;
        return input;
    }

    private static HealthInput Down(string pgState)
    {
        World world = CreateWorld();
        world.MarkDown(1);
        return CreateInput(world, pgState) with { MarkOutForecasts = [new(new OsdId(1), 60_000, Blocker: null)] };
    }

    public static HealthInput WithPendingLoss()
    {
        HealthInput input = Running("incomplete");
        input.Pgs[0].Stat!.PendingLoss = LossKind.AllObjects;
        return input;
    }

    private static HealthInput WithSilentOsd()
    {
        HealthInput input = WithPendingLoss();
        PgView view = input.Pgs[0];
        view.Stat!.BlockedBy.Add(view.Mapping.Acting[^1].Value);
        return input;
    }

    private static HealthInput WithRecordedLoss()
    {
        World world = World.WithOsds(3);
        world.CreatePool("s3");
        HealthInput input = CreateInput(world, "active+clean");
        LossRecord loss = new(input.Pgs[0].Pg, PgNum: 8, LossKind.AllObjects) { Epoch = new Epoch(42) };
        return input with { Map = input.Map with { Losses = LossTable.Empty.With(loss) } };
    }

    /// <summary>Returns an input in which osd.1 is nearly full, and has all PGs instead of half of them.</summary>
    private static HealthInput WithOverloadedOsd()
    {
        World world = World.WithOsds(6);
        world.CreatePool("data");
        HealthInput input = CreateInput(world, "active+clean");
        OsdStat report = new()
        {
            Osd = 1,
            UpFrom = world.Osd(1).UpFrom.Value,
            CapacityBytes = 100,
            AvailableBytes = 12,
        };
        input.Stats.Record(world.Map, report, [], nowMs: 0);

        PgId[] pgs = [.. world.Map.EnumeratePgs()];
        PgMapping onOsd = pgs.Select(pg => world.Map.MapPg(pg)).First(static m => m.Up.Contains(new OsdId(1)));
        PgView[] views = [.. pgs.Select(pg => input.Pgs[0] with { Pg = pg, Mapping = onOsd })];
        return input with { Pgs = views };
    }

    private static HealthInput WithDataOnOutOsd()
    {
        HealthInput input = Running();
        OsdState outOsd = input.Map.Osds[1]! with { Weight = 0 };
        return input with { Map = input.Map with { Osds = input.Map.Osds.SetItem(1, outOsd) } };
    }

    private static HealthInput WithSlowDisk(HealthInput input, SlowDiskState state)
    {
        OsdState slowOsd = input.Map.Osds[1]! with { SlowDisk = state };
        return input with { Map = input.Map with { Osds = input.Map.Osds.SetItem(1, slowOsd) } };
    }

    private static HealthInput WithMovingMonitor()
    {
        HealthInput input = Running();
        MonitorEntry member = new("host1", "10.0.0.1:3300", "10.0.0.1:3301");
        return input with { Map = input.Map with { Monitors = input.Map.Monitors with { Members = [member] } } };
    }

    private static HealthInput WithService()
    {
        HealthInput input = Running();
        ServiceInstance instance = new()
        {
            Id = ServiceId,
            Kind = ServiceKind.S3,
            Host = "host1",
        };
        return input with { State = input.State with { Services = input.State.Services.With(instance) } };
    }

    private static HealthInput WithOperation(OperationKind kind)
    {
        HealthInput input = Running();
        OperationRecord operation = new()
        {
            Id = 3,
            Kind = kind,
            Phase = OperationPhase.Failed,
            Owner = "client.admin",
            Runner = new() { Host = "host1" },
            Request = new()
            {
                File = "db.img",
                Volume = new() { Path = "vms/db" },
            },
        };
        return input with { State = input.State with { Operations = OperationTable.Empty.With(operation) } };
    }
}
