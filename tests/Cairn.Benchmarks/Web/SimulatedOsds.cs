using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Google.Protobuf;
using Grpc.Core;

namespace Cairn.Benchmarks.Web;

/// <summary>
/// OSDs under the root "simulated" that boot and report to a real monitor, and store nothing. They use the monitor's
/// certificate, with which calls can be forwarded for any daemon.
/// </summary>
internal sealed class SimulatedOsds(CairnConfig config, int first, int count)
{
    private const int TicksPerReport = 50;

    private static readonly ParallelOptions InFlight = new() { MaxDegreeOfParallelism = 50 };

    private readonly MonitorService.MonitorServiceClient _monitor = new(
        GrpcChannelFactory.Create(
            config.MonitorHosts[0],
            EntityIdentity.Load(config.TlsDirectory, EntityName.Parse("mon.a")),
            EntityType.Monitor
        )
    );

    public Task BootAsync() => Parallel.ForAsync(first, first + count, InFlight, async (osd, _) =>
        {
            ByteString uuid = ByteString.CopyFrom(Guid.NewGuid().ToByteArray());
            await _monitor.SubmitCommandAsync(
                new Command
                {
                    Id = uuid,
                    OsdCreate = new() { Id = osd, Uuid = uuid },
                }
            );
            string address = $"127.255.0.1:{10_000 + osd}";
            int index = osd - first;
            OsdBootRequest boot = new()
            {
                Osd = osd,
                Uuid = uuid,
                DataAddress = address,
                HeartbeatAddress = address,
                AdminAddress = address,
                Incarnation = 1,
                CrushWeight = 4,
                DeviceClass = "hdd",
                UpdateCrush = true,
                FeatureLevel = FeatureLevel.Latest,
            };
            boot.Location.Add(new CrushLocation { Type = "host", Name = $"node{index / 20}" });
            boot.Location.Add(new CrushLocation { Type = "rack", Name = $"rack{index / 200}" });
            boot.Location.Add(new CrushLocation { Type = "root", Name = "simulated" });
            await _monitor.OsdBootAsync(boot, OnBehalfOf(osd));
        });

    /// <summary>Reports every PG as clean, and then each OSD every five seconds.</summary>
    public async Task ReportAsync(string pool, CancellationToken stop)
    {
        OsdMap map = OsdMap.Decode((await _monitor.GetMapsAsync(new GetMapsRequest())).Full.Span);
        ILookup<int, PgStat> pgs = map.EnumeratePgs()
            .Where(pg => pg.Pool == map.FindPool(pool)!.Id)
            .Select(pg => CreateCleanStat(map, pg))
            .ToLookup(static pg => pg.UpPrimary);
        using PeriodicTimer timer = new(TimeSpan.FromMilliseconds(100));
        for (int tick = 0; ; tick++)
        {
            await timer.WaitForNextTickAsync(CancellationToken.None);
            if (stop.IsCancellationRequested)
            {
                return;
            }

            List<Task> reports = [];
            foreach (
                int osd in Enumerable.Range(first, count).Where(osd => osd % TicksPerReport == tick % TicksPerReport)
            )
            {
                ReportStatsRequest report = new() { Osd = CreateStat(map, osd, tick) };
                if (tick < TicksPerReport)
                {
                    report.Pgs.AddRange(pgs[osd]);
                }

                reports.Add(_monitor.ReportStatsAsync(report, OnBehalfOf(osd)).ResponseAsync);
            }

            await Task.WhenAll(reports);
        }
    }

    private static PgStat CreateCleanStat(OsdMap map, PgId pg)
    {
        int[] up = [.. map.MapPg(pg).Up.Select(static osd => osd.Value)];
        long now = DateTimeOffset.UtcNow.ToUnixTimeMilliseconds();
        return new PgStat
        {
            Pool = pg.Pool,
            Seed = pg.Seed,
            State = "active+clean",
            Up = { up },
            Acting = { up },
            CompleteReplicas = { up },
            UpPrimary = up[0],
            ActingPrimary = up[0],
            ReportedEpoch = map.Epoch.Value,
            ReportedSequence = 1,
            Objects = 10_000,
            Bytes = 10_000UL << 22,
            ObjectCopies = 30_000,
            LastActiveUnixMs = now,
            LastScrubUnixMs = now,
            LastDeepScrubUnixMs = now,
        };
    }

    private static OsdStat CreateStat(OsdMap map, int osd, int tick)
    {
        // The usage of the OSDs is scattered between 1,500 and 2,500 GiB.
        ulong used = (ulong)(1500 + (osd * 7919 % 1000)) << 30;
        return new OsdStat
        {
            Osd = osd,
            UpFrom = map.Osds[osd]!.UpFrom.Value,
            CapacityBytes = 4UL << 40,
            UsedBytes = used,
            AvailableBytes = (4UL << 40) - used,
            FeatureLevel = FeatureLevel.Latest,
            CommitLatencyUs = (ulong)(4000 + tick),
        };
    }

    private static Metadata OnBehalfOf(int osd) => new() { { "cairn-on-behalf-of", $"osd.{osd}" } };
}
