using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;
using Google.Protobuf.Collections;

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
    private readonly PgStat _stat = new();
    private ClusterMapping? _places;
    private ulong _steps;

    public void Create(int osd) => leader.Propose(new Command { OsdCreate = new OsdCreate { Id = osd, Uuid = UuidOf(osd) } });

    public void Stop(int osd) => _runs[osd] = false;

    public void Remove(int osd)
    {
        Stop(osd);
        leader.Propose(new Change { OsdMarkDown = new OsdMarkDown { Osd = osd, UpFrom = UpFrom(osd), Cause = DownCause.ProcessGone } });
        leader.Propose(new Command { OsdRemove = new OsdRemove { Osd = osd, Confirm = true } });
    }

    /// <summary>Every eighth PG goes on without its last OSD until that is filled, which is about what a new rack of 25 gets.</summary>
    public void BeginBackfill()
    {
        foreach (int osd in Enumerable.Range(0, count).Where(osd => _runs[osd]))
        {
            AskForTemps(osd, _leads[osd].Where(static pg => pg.Seed % 8 == 0), members: 2);
        }
    }

    /// <summary>Ends the backfill of one PG.</summary>
    public void EndBackfill()
    {
        PgId pg = leader.Map.PgTemp.Keys.First();
        AskForTemps(_places![pg.Pool].UpPrimaryOf(pg.Seed).Value, [pg], members: 0);
    }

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

    private void AskForTemps(int osd, IEnumerable<PgId> pgs, int members)
    {
        PgTempRequest request = new() { Osd = osd, UpFrom = UpFrom(osd) };
        request.Entries.AddRange(pgs.Select(pg => new PgTempRequest.Types.Entry
        {
            Pool = pg.Pool, Seed = pg.Seed, Acting = { _places![pg.Pool].UpOf(pg.Seed)[..members].ToArray() },
        }));
        leader.Propose(new Change { PgTemp = request });
    }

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

    /// <returns>The same object each time: the garbage of the OSDs would be collected on the leader's account.</returns>
    private PgStat Describe(PgId pg)
    {
        const ulong Objects = 2500;
        ReadOnlySpan<int> up = _places![pg.Pool].UpOf(pg.Seed);
        ReadOnlySpan<int> acting = _places.Map.PgTemp.TryGetValue(pg, out ImmutableArray<OsdId> temp) ? up[..temp.Length] : up;
        Fill(_stat.Up, up);
        Fill(_stat.Acting, acting);
        Fill(_stat.WholeCopies, acting);
        (_stat.Pool, _stat.Seed, _stat.UpPrimary, _stat.ActingPrimary) = (pg.Pool, pg.Seed, up[0], up[0]);
        _stat.State = acting.Length switch { 3 => "active+clean", 2 => "active+undersized+degraded", _ => "undersized+degraded+peered" };
        (_stat.ReportedEpoch, _stat.ReportedSequence) = (_places.Map.Epoch.Value, _steps);
        (_stat.Objects, _stat.Bytes, _stat.ObjectCopies) = (Objects, Objects << 22, 3 * Objects);
        _stat.ObjectsDegraded = (ulong)(3 - acting.Length) * Objects;
        (_stat.WriteOps, _stat.WriteBytes) = (_steps, _steps << 12);
        _stat.LastActiveUnixMs = leader.NowMs;

        // A PG is scrubbed once a day, and not between any two reports.
        _stat.LastScrubUnixMs = _stat.LastDeepScrubUnixMs = 1;
        return _stat;
    }

    private static void Fill(RepeatedField<int> field, ReadOnlySpan<int> osds)
    {
        field.Clear();
        foreach (int osd in osds)
        {
            field.Add(osd);
        }
    }
}
