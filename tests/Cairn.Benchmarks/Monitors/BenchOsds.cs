using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;

namespace Cairn.Benchmarks.Monitors;

/// <summary>
/// OSDs as their leading monitor sees them. They boot, ask for up_thru when a PG that they lead has changed, report all these PGs every
/// five seconds, and tell of peers that are silent. They hold no data and move none.
/// </summary>
internal sealed class BenchOsds(BenchLeader leader, int count)
{
    public const int PerHost = 20;
    public const int PerRack = 20 * PerHost;

    private const int StepsPerReport = (int)(5000 / BenchLeader.StepMs);
    private const int PeersEach = 20;

    private readonly bool[] _runs = new bool[count];
    private readonly List<PgId>[] _leads = [.. Enumerable.Range(0, count).Select(static _ => new List<PgId>())];
    private ClusterMapping? _places;
    private ulong _steps;

    public void Create(int osd) => leader.Propose(new Command { OsdCreate = new OsdCreate { Id = osd, Uuid = UuidOf(osd) } });

    public void Stop(int osd) => _runs[osd] = false;

    public void Boot(int osd)
    {
        _runs[osd] = true;
        string address = $"10.0.{osd / PerHost / 250}.{osd / PerHost % 250}:{6800 + (osd % PerHost)}";
        OsdBooted boot = new()
        {
            Osd = osd,
            Uuid = UuidOf(osd),
            DataAddress = address,
            HeartbeatAddress = address,
            AdminAddress = address,
            Incarnation = _steps + 1,
            CrushWeight = 4,
            DeviceClass = osd % PerHost < 2 ? "ssd" : "hdd",
            Rules = Rules.Newest,
        };
        boot.Location.Add(new CrushLocation { Type = "host", Name = $"host{osd / PerHost}" });
        boot.Location.Add(new CrushLocation { Type = "rack", Name = $"rack{osd / PerRack}" });
        boot.Location.Add(new CrushLocation { Type = "root", Name = "default" });
        leader.Propose(new Change { OsdBooted = boot });
    }

    public void Step()
    {
        _steps++;
        if (_steps % 10 == 0 && !ReferenceEquals(_places?.Map, leader.Map))
        {
            FollowMap();
        }

        int[] due =
        [
            .. Enumerable.Range(0, count)
                .Where(osd => ((ulong)osd + _steps) % StepsPerReport == 0 && _runs[osd] && _places?.Map.IsUp(new OsdId(osd)) == true),
        ];
        leader.Hear([.. due.Select(osd => (Describe(osd).ToByteArray(), _leads[osd].Select(pg => Describe(pg).ToByteArray()).ToArray()))]);
        leader.Hear([.. due.SelectMany(Miss)]);
    }

    private static ByteString UuidOf(int osd) => WireGuid.Write(new Guid(osd + 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1));

    private IEnumerable<int> PeersOf(int osd) => Enumerable.Range(1, PeersEach).Select(i => (osd + (i * 487)) % count);

    private uint UpFrom(int osd) => _places!.Map.Osds[osd]!.UpFrom.Value;

    private IEnumerable<FailureReport> Miss(int osd) => PeersOf(osd)
        .Where(peer => !_runs[peer] && _places!.Map.IsUp(new OsdId(peer)))
        .Select(peer => new FailureReport(
            new OsdId(osd), new Epoch(UpFrom(osd)), new OsdId(peer), new Epoch(UpFrom(peer)), FailureKind.NoAnswer, 5000));

    private void FollowMap()
    {
        ClusterMapping? before = _places;
        _places = ClusterMapping.Of(leader.Map, before);
        Array.ForEach(_leads, static pgs => pgs.Clear());
        HashSet<int> peering = [];
        foreach (Pool pool in leader.Map.Pools.Values)
        {
            PoolMapping now = _places[pool.Id];
            PoolMapping? then = before?.Map.Pools.ContainsKey(pool.Id) == true ? before[pool.Id] : null;
            for (uint seed = 0; seed < pool.PgNum; seed++)
            {
                if (now.UpOf(seed) is [var primary, ..] up)
                {
                    _leads[primary].Add(new PgId(pool.Id, seed));
                    if (_runs[primary] && (then is null || !up.SequenceEqual(then.UpOf(seed))))
                    {
                        peering.Add(primary);
                    }
                }
            }
        }

        foreach (int osd in peering)
        {
            leader.Propose(new Change { OsdAlive = new OsdAlive { Osd = osd, UpFrom = UpFrom(osd), UpThru = leader.Map.Epoch.Value } });
        }
    }

    private OsdStat Describe(int osd) => new()
    {
        Osd = osd,
        UpFrom = UpFrom(osd),
        CapacityBytes = 4UL << 40,
        UsedBytes = 1UL << 40,
        AvailableBytes = 3UL << 40,
        LastingCommitLatencyUs = 5000 + (ulong)(osd % 100),
        LastingReadLatencyUs = 3000 + (ulong)(osd % 100),
        HeartbeatPeers = { PeersOf(osd) },
        Rules = Rules.Newest,
        Version = "0.1.0",
        Host = $"host{osd / PerHost}",
        Disk = $"/dev/sd{(char)('a' + (osd % PerHost))}",
    };

    private PgStat Describe(PgId pg)
    {
        const ulong Objects = 2500;
        int[] up = _places![pg.Pool].UpOf(pg.Seed).ToArray();
        return new PgStat
        {
            Pool = pg.Pool,
            Seed = pg.Seed,
            State = up.Length switch { 3 => "active+clean", 2 => "active+undersized+degraded", _ => "undersized+degraded+peered" },
            ReportedEpoch = _places.Map.Epoch.Value,
            ReportedSequence = _steps,
            Up = { up },
            Acting = { up },
            WholeCopies = { up },
            UpPrimary = up[0],
            ActingPrimary = up[0],
            Objects = Objects,
            Bytes = Objects << 22,
            ObjectCopies = 3 * Objects,
            ObjectsDegraded = (ulong)(3 - up.Length) * Objects,
            WriteOps = _steps,
            WriteBytes = _steps << 12,
            LastActiveUnixMs = leader.NowMs,
            LastScrubUnixMs = leader.NowMs,
            LastDeepScrubUnixMs = leader.NowMs,
        };
    }
}
