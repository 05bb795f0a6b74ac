using System.Globalization;
using Cairn.Store.Bench;

CultureInfo.CurrentCulture = CultureInfo.InvariantCulture;
if (args is ["child", ..])
{
    return await ManyObjectsChild.RunAsync(args[1..]);
}

if (args is ["aged", ..])
{
    return await AgedCommands.RunAsync(args[1..]);
}

BenchOptions options;
try
{
    options = BenchOptions.Parse(args);
}
catch (FormatException e)
{
    Console.Error.WriteLine($"{e.Message}\n{BenchOptions.Usage}");
    return 1;
}

var report = new Report();
foreach (string name in options.Cases)
{
    Func<BenchOptions, Report, Task> run = name switch
    {
        "write4k" => SmallWriteBenchmark.RunAsync,
        "write4m" => LargeWriteBenchmark.RunAsync,
        "read" => ReadBenchmark.RunAsync,
        "objects" => ManyObjectsBenchmark.RunAsync,
        _ => WriteAmplificationBenchmark.RunAsync,
    };
    await run(options, report);
}

if (options.JsonFile is { } file)
{
    report.WriteJson(file);
}

return 0;
