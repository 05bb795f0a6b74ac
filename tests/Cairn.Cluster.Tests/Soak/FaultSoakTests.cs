using System.Diagnostics;
using System.Globalization;
using Cairn.Cluster.Tests.Harness;
using Cairn.Simulation.Randomness;

namespace Cairn.Cluster.Tests.Soak;

/// <summary>
/// Runs the simulator's workload and linearizability checker against real daemons. <c>scripts/soak cluster</c> runs it
/// for any duration.
/// </summary>
[Soak]
public sealed class FaultSoakTests
{
    private static readonly TimeSpan RoundMax = TimeSpan.FromSeconds(75);

    [Fact]
    public async Task Operations_are_linearizable_while_daemons_crash_hang_and_recover()
    {
        double minutes = GetSetting("CAIRN_SOAK_MINUTES", 0.2);
        ulong seed = (ulong)GetSetting("CAIRN_SOAK_SEED", 1);
        var clock = Stopwatch.StartNew();
        var limit = TimeSpan.FromMinutes(minutes);
        await using TestCluster cluster = await TestCluster.StartAsync(
            SoakRound.Mons,
            SoakRound.Osds,
            "mon_osd_down_out_interval=8s",
            "osd_heartbeat_grace=3s",
            "osd_store_size=2GiB",
            "ms_connect_timeout=5s",
            "rados_mon_op_timeout=30s"
        );
        await cluster.CreatePoolAsync(SoakRound.Pool);
        clock.Restart(); // The configured time applies to the faults only, regardless of how long startup took.
        for (int round = 1; round == 1 || clock.Elapsed < limit; round++)
        {
            TimeSpan left = limit - clock.Elapsed;
            string name = string.Create(CultureInfo.InvariantCulture, $"seed {seed} round {round}");
            Log(clock, name);
            try
            {
                await new SoakRound(cluster, new SeededRandom(seed), $"r{round}", text => Log(clock, text)).RunAsync(
                    left < RoundMax ? left : RoundMax,
                    TimeSpan.FromSeconds(4)
                );
            }
            catch (Exception)
            {
                cluster.KeepDirectory = Environment.GetEnvironmentVariable("CAIRN_KEEP") is not null;
                Log(
                    clock,
                    $"FAILED {name}; "
                        + (
                            cluster.KeepDirectory
                                ? $"cluster directory: {cluster.DataDirectory}"
                                : "set CAIRN_KEEP=1 to keep the files"
                        )
                );
                throw;
            }

            seed++;
        }
    }

    private static double GetSetting(string name, double defaultValue) =>
        Environment.GetEnvironmentVariable(name) is { Length: > 0 } text
            ? double.Parse(text, CultureInfo.InvariantCulture)
            : defaultValue;

    private static void Log(Stopwatch clock, string text)
    {
        string line = string.Create(CultureInfo.InvariantCulture, $"{clock.Elapsed.TotalSeconds, 7:0.0} {text}");
        TestContext.Current.TestOutputHelper?.WriteLine(line);
        if (Environment.GetEnvironmentVariable("CAIRN_SOAK_LOG") is { Length: > 0 } path)
        {
            File.AppendAllText(path, line + "\n");
        }
    }
}
