using BenchmarkDotNet.Running;
using Cairn.Benchmarks.Crush;

// "speed" runs a quick CRUSH benchmark, "pg" one of the PG write path, and "crc" one of checksums. "sizes" prints the
// encoded size of a map, "map RACKS HOSTS OSDS" prints a map text for crushtool, and "mon OSDS" measures the load of a
// large cluster on its leader. "catalog CONF VOLUMES MONITOR_PID" measures volume commands on a running cluster, and
// "leases CAIRN" locks and notifications on one of its own. "fill CONF BUCKET KEY COUNT" adds keys to an S3 bucket.
// "web CAIRN CONF" measures the console of a dev cluster. Any other arguments go to BenchmarkDotNet.
switch (args)
{
    case ["pg"]:
        Cairn.Benchmarks.Pg.PgWriteQuickBenchmark.Print(Console.Out);
        break;
    case ["mon", var count]:
        SetExitCode(Cairn.Benchmarks.Monitors.LargeClusterBenchmark.Run(int.Parse(count), Console.Out));
        break;
    case ["catalog", var conf, var volumes, var pid]:
        SetExitCode(
            await Cairn.Benchmarks.Volumes.CatalogBenchmark.RunAsync(
                conf,
                int.Parse(volumes),
                int.Parse(pid),
                Console.Out
            )
        );
        break;
    case ["leases", var executable]:
        SetExitCode(await Cairn.Benchmarks.Client.LeaseBenchmark.RunAsync(executable, Console.Out));
        break;
    case ["fill", var conf, var bucket, var key, var count]:
        await Cairn.Benchmarks.Buckets.BucketLoader.FillAsync(conf, bucket, key, int.Parse(count));
        break;
    case ["web", var executable, var conf]:
        SetExitCode(await new Cairn.Benchmarks.Web.ConsoleBenchmark(executable, conf, Console.Out).RunAsync());
        break;
    case ["crc"]:
        Cairn.Benchmarks.Checksums.Crc32CQuickBenchmark.Print(Console.Out);
        break;
    case ["erasure"]:
        Cairn.Benchmarks.Erasure.EncodingQuickBenchmark.Print(Console.Out);
        break;
    case ["sizes"]:
        MapSizeReport.Print(Console.Out);
        break;
    case ["speed"]:
        CrushQuickBenchmark.Print(Console.Out);
        break;
    case ["map", var racks, var hosts, var osds]:
        Console.Out.Write(
            Cairn.Crush.Text.CrushText.Write(
                BenchMaps.Build(int.Parse(racks), int.Parse(hosts), int.Parse(osds)),
                Cairn.Crush.Text.CrushTextDialect.Pacific
            )
        );
        break;
    default:
        BenchmarkSwitcher.FromAssembly(typeof(BenchMaps).Assembly).Run(args);
        break;
}

static void SetExitCode(bool areGoalsMet) => Environment.ExitCode = areGoalsMet ? 0 : 1;
