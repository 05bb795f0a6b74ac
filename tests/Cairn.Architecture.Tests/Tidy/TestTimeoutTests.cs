using System.Text.RegularExpressions;

namespace Cairn.Architecture.Tests.Tidy;

/// <summary>
/// In-process tests wait for events, bounded only by <see cref="Hang.Limit"/>, so that a slow host cannot fail them.
/// </summary>
public sealed class TestTimeoutTests
{
    /// <summary>Directories and files that may depend on real time.</summary>
    private static readonly string[] Exempt =
    [
        "tests/Cairn.Cluster.Tests/", // Polls real daemons.
        "tests/Cairn.Monitor.Tests/", // Polls real daemons.
        // Aborts open calls on shutdown; nothing fails if the timer fires.
        "tests/Cairn.Messaging.Tests/ControlPlane/FakeMonitor.cs",
        // An outage must outlast a timer inside the gRPC library.
        "tests/Cairn.Messaging.Tests/ControlPlane/GrpcChannelFactoryTests.cs",
        "tests/Cairn.Store.Tests/FaultInjectionTests.cs", // Injects disk latency.
        "tests/Cairn.Store.Tests/Faults/FaultStorage.cs", // Stalls a disk call briefly to vary the interleaving.
    ];

    [Fact]
    public void Tests_do_not_sleep_measure_time_or_set_their_own_timeouts()
    {
        string[] found =
        [
            .. SourceFile
                .All.Where(static f => Regex.IsMatch(f.Path, @"^tests/[^/]+\.Tests/"))
                .Where(static f => !Exempt.Any(path => f.Path.StartsWith(path, StringComparison.Ordinal)))
                .SelectMany(Violations),
        ];
        Assert.True(
            found.Length == 0,
            $"Wait for an event with Hang.Limit, or use a fake clock:\n{string.Join('\n', found)}"
        );
    }

    private static IEnumerable<string> Violations(SourceFile file)
    {
        IEnumerable<string> constants = Regex
            .Matches(string.Join('\n', file.Lines), @"TimeSpan (\w+) = TimeSpan\.From")
            .Select(static m => $@"|{m.Groups[1]}\b");
        const string Wait =
            @"(\.Wait|\.WaitAsync|\.WaitOne|\.WaitForExit|\.CancelAfter|CancellationTokenSource( \w+ = new)?)\(";
        Regex banned = new(
            @"(Thread\.Sleep|Task\.Delay|Stopwatch\.(Get|Start)\w+)\(|[.]Elapsed(Milliseconds)?\b"
                + $@"|({Wait}|(SpinUntil|Monitor\.Wait)\(.*, )([1-9]|TimeSpan\.From{string.Concat(constants)})"
        );
        return file
            .Lines.Index()
            .Where(line => banned.IsMatch(line.Item))
            .Select(line => $"{file.Path}:{line.Index + 1}");
    }
}
