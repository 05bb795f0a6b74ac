using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Wire;
using Google.Protobuf;
using Google.Protobuf.Collections;

namespace Cairn.Benchmarks.Monitors;

/// <summary>
/// Simulates OSDs as the leader monitor sees them. They boot, request up_thru when one of their primary PGs changes,
/// report those PGs every five seconds, and report unresponsive peers. They store and move no data.
/// </summary>
internal sealed class BenchOsds(BenchLeader leader, int count)
{
    public const int PerHost = 20;
    public const int PerRack = 20 * PerHost;

    private const int StepsPerReport = (int)(5000 / BenchLeader.StepMs);
    private const int PeersEach = 20;

    private readonly bool[] _isRunning = new bool[count];
    private readonly List<PgId>[] _primaryPgs = [.. Enumerable.Range(0, count).Select(static _ => new List<PgId>())];
    private readonly PgStat _stat = new();
    private ClusterMapping? _mapping;
    private ulong _steps;

    public void Create(int osd) =>
        leader.Propose(
            new Command
            {
                OsdCreate = new OsdCreate { Id = osd, Uuid = GetUuid(osd) },
            }
        );

    public void Stop(int osd) => _isRunning[osd] = false;

    public void Remove(int osd)
    {
        Stop(osd);
        leader.Propose(
            new Change
            {
                OsdMarkDown = new OsdMarkDown
                {
                    Osd = osd,
                    UpFrom = GetUpFrom(osd),
                    Cause = DownCause.ProcessGone,
                },
            }
        );
        leader.Propose(
            new Command
            {
                OsdRemove = new OsdRemove { Osd = osd, Confirm = true },
            }
        );
    }

    /// <summary>
    /// Makes every eighth PG run without its last OSD until that is backfilled, which is roughly the effect of adding
    /// one rack to 25.
    /// </summary>
    public void BeginBackfill()
    {
        foreach (int osd in Enumerable.Range(0, count).Where(osd => _isRunning[osd]))
        {
            RequestPgTemps(osd, _primaryPgs[osd].Where(static pg => pg.Seed % 8 == 0), members: 2);
        }
    }

    /// <summary>Ends the backfill of one PG.</summary>
    public void EndBackfill()
    {
        PgId pg = leader.Map.PgTemp.Keys.First();
        RequestPgTemps(_mapping![pg.Pool].GetUpPrimary(pg.Seed).Value, [pg], members: 0);
    }

    public void Boot(int osd)
    {
        _isRunning[osd] = true;
        string address = $"10.0.{osd / PerHost / 250}.{osd / PerHost % 250}:{6800 + (osd % PerHost)}";
        OsdBooted boot = new()
        {
            Osd = osd,
            Uuid = GetUuid(osd),
            DataAddress = address,
            HeartbeatAddress = address,
            AdminAddress = address,
            Incarnation = _steps + 1,
            CrushWeight = 4,
            DeviceClass = osd % PerHost < 2 ? "ssd" : "hdd",
            FeatureLevel = FeatureLevel.Latest,
        };
        boot.Location.Add(new CrushLocation { Type = "host", Name = $"host{osd / PerHost}" });
        boot.Location.Add(new CrushLocation { Type = "rack", Name = $"rack{osd / PerRack}" });
        boot.Location.Add(new CrushLocation { Type = "root", Name = "default" });
        leader.Propose(new Change { OsdBooted = boot });
    }

    public void Step()
    {
        _steps++;
        if (_steps % 10 == 0 && !ReferenceEquals(_mapping?.Map, leader.Map))
        {
            FollowMap();
        }

        int[] due = [.. Enumerable.Range(0, count).Where(IsDueToReport)];
        leader.Receive([.. due.Select(EncodeReport)]);
        leader.Receive([.. due.SelectMany(CreateFailureReports)]);
    }

    private bool IsDueToReport(int osd)
    {
        bool isItsTurn = ((ulong)osd + _steps) % StepsPerReport == 0;
        return isItsTurn && _isRunning[osd] && _mapping is not null && _mapping.Map.IsUp(new OsdId(osd));
    }

    private (byte[] Osd, byte[][] Pgs) EncodeReport(int osd)
    {
        byte[] osdStat = CreateStat(osd).ToByteArray();
        byte[][] pgStats = [.. _primaryPgs[osd].Select(pg => CreateStat(pg).ToByteArray())];
        return (osdStat, pgStats);
    }

    private static ByteString GetUuid(int osd) => WireGuid.Write(new Guid(osd + 1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 1));

    private void RequestPgTemps(int osd, IEnumerable<PgId> pgs, int members)
    {
        PgTempRequest request = new() { Osd = osd, UpFrom = GetUpFrom(osd) };
        request.Entries.AddRange(
            pgs.Select(pg => new PgTempRequest.Types.Entry
            {
                Pool = pg.Pool,
                Seed = pg.Seed,
                Acting = { _mapping![pg.Pool].GetUpSet(pg.Seed)[..members].ToArray() },
            })
        );
        leader.Propose(new Change { PgTemp = request });
    }

    private IEnumerable<int> GetPeers(int osd) => Enumerable.Range(1, PeersEach).Select(i => (osd + (i * 487)) % count);

    private uint GetUpFrom(int osd) => _mapping!.Map.Osds[osd]!.UpFrom.Value;

    private IEnumerable<FailureReport> CreateFailureReports(int osd) =>
        GetPeers(osd)
            .Where(peer => !_isRunning[peer] && _mapping!.Map.IsUp(new OsdId(peer)))
            .Select(peer => new FailureReport(
                new OsdId(osd),
                new Epoch(GetUpFrom(osd)),
                new OsdId(peer),
                new Epoch(GetUpFrom(peer)),
                FailureKind.NoResponse,
                5000
            ));

    private void FollowMap()
    {
        ClusterMapping? before = _mapping;
        _mapping = ClusterMapping.Compute(leader.Map, before);
        foreach (List<PgId> pgs in _primaryPgs)
        {
            pgs.Clear();
        }

        HashSet<int> peering = [];
        foreach (Pool pool in leader.Map.Pools.Values)
        {
            PoolMapping now = _mapping[pool.Id];
            PoolMapping? then = before?.Map.Pools.ContainsKey(pool.Id) == true ? before[pool.Id] : null;
            for (uint seed = 0; seed < pool.PgNum; seed++)
            {
                if (now.GetUpSet(seed) is [var primary, ..] up)
                {
                    _primaryPgs[primary].Add(new PgId(pool.Id, seed));
                    if (_isRunning[primary] && (then is null || !up.SequenceEqual(then.GetUpSet(seed))))
                    {
                        peering.Add(primary);
                    }
                }
            }
        }

        RequestUpThru(peering);
    }

    private void RequestUpThru(HashSet<int> osds)
    {
        foreach (int osd in osds)
        {
            OsdAlive alive = new()
            {
                Osd = osd,
                UpFrom = GetUpFrom(osd),
                UpThru = leader.Map.Epoch.Value,
            };
            leader.Propose(new Change { OsdAlive = alive });
        }
    }

    private OsdStat CreateStat(int osd) =>
        new()
        {
            Osd = osd,
            UpFrom = GetUpFrom(osd),
            CapacityBytes = 4UL << 40,
            UsedBytes = 1UL << 40,
            AvailableBytes = 3UL << 40,
            SustainedCommitLatencyUs = 5000 + (ulong)(osd % 100),
            SustainedReadLatencyUs = 3000 + (ulong)(osd % 100),
            HeartbeatPeers = { GetPeers(osd) },
            FeatureLevel = FeatureLevel.Latest,
            Version = "0.1.0",
            Host = $"host{osd / PerHost}",
            Disk = $"/dev/sd{(char)('a' + (osd % PerHost))}",
        };

    /// <returns>
    /// The same object each time, because garbage from the simulated OSDs would be charged to the leader.
    /// </returns>
    private PgStat CreateStat(PgId pg)
    {
        const ulong Objects = 2500;
        ReadOnlySpan<int> up = _mapping![pg.Pool].GetUpSet(pg.Seed);
        ReadOnlySpan<int> acting = _mapping.Map.PgTemp.TryGetValue(pg, out ImmutableArray<OsdId> temp)
            ? up[..temp.Length]
            : up;
        Fill(_stat.Up, up);
        Fill(_stat.Acting, acting);
        Fill(_stat.CompleteReplicas, acting);
        _stat.Pool = pg.Pool;
        _stat.Seed = pg.Seed;
        _stat.UpPrimary = up[0];
        _stat.ActingPrimary = up[0];
        _stat.State = acting.Length switch
        {
            3 => "active+clean",
            2 => "active+undersized+degraded",
            _ => "undersized+degraded+peered",
        };
        _stat.ReportedEpoch = _mapping.Map.Epoch.Value;
        _stat.ReportedSequence = _steps;
        _stat.Objects = Objects;
        _stat.Bytes = Objects << 22;
        _stat.ObjectCopies = 3 * Objects;
        _stat.ObjectsDegraded = (ulong)(3 - acting.Length) * Objects;
        _stat.WriteOps = _steps;
        _stat.WriteBytes = _steps << 12;
        _stat.LastActiveUnixMs = leader.NowMs;

        // A PG is scrubbed once a day, not between every two reports.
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
