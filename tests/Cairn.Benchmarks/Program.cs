using BenchmarkDotNet.Running;
using Cairn.Benchmarks.Crush;

// "speed" takes a quick look, "pg" another at the write path of a PG, "crc" at checksums, "sizes" prints what a map weighs on the wire,
// "map RACKS HOSTS OSDS" a map text for crushtool, "mon OSDS" what a large cluster costs its leader; all else is BenchmarkDotNet's.
switch (args)
{
    case ["pg"]:
        Cairn.Benchmarks.Pg.PgWriteSpeed.Print(Console.Out);
        break;
    case ["mon", var count]:
        Environment.ExitCode = Cairn.Benchmarks.Monitors.LargeCluster.Run(int.Parse(count), Console.Out) ? 0 : 1;
        break;
    case ["crc"]:
        Cairn.Benchmarks.Checksums.Crc32CSpeed.Print(Console.Out);
        break;
    case ["sizes"]:
        MapSizes.Print(Console.Out);
        break;
    case ["speed"]:
        CrushSpeed.Print(Console.Out);
        break;
    case ["map", var racks, var hosts, var osds]:
        Console.Out.Write(Cairn.Crush.Text.CrushText.Write(
            BenchMaps.Build(int.Parse(racks), int.Parse(hosts), int.Parse(osds)), Cairn.Crush.Text.CrushTextDialect.Pacific));
        break;
    default:
        BenchmarkSwitcher.FromAssembly(typeof(BenchMaps).Assembly).Run(args);
        break;
}
