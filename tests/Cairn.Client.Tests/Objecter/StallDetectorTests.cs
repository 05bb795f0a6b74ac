using Cairn.Client.Objecter;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Microsoft.Extensions.Logging;

namespace Cairn.Client.Tests.Objecter;

public sealed class StallDetectorTests
{
    private readonly List<string> _lines = [];
    private readonly StallDetector _detector;

    public StallDetectorTests() => _detector = new StallDetector(new ListLogger(_lines));

    /// <summary>
    /// Operations have no timeout by default. Without this warning, an application whose PG is inactive would hang with
    /// an empty log.
    /// </summary>
    [Fact]
    public void Operations_stalled_for_30_seconds_are_logged_once_per_PG_and_minute()
    {
        PendingOp[] ops =
        [
            CreateWaitingOp(pg: 1, sinceMs: 1_000),
            CreateWaitingOp(pg: 1, sinceMs: 2_000),
            CreateWaitingOp(pg: 2, sinceMs: 20_000),
        ];
        Check(30_000);
        Assert.Empty(_lines);
        Check(33_000);
        Assert.Equal(2, _detector.StalledCount);
        Assert.StartsWith(
            "Warning pg 1.1: 2 operation(s) waiting for osd.3, the oldest for 32 s",
            Assert.Single(_lines),
            StringComparison.Ordinal
        );
        Check(52_000);
        Assert.Equal(2, _lines.Count); // The warning for the other PG.
        Check(93_000);
        Assert.Equal(3, _lines.Count);

        void Check(long nowMs) => _detector.Check(ops, nowMs, static _ => "osd.3");
    }

    [Fact]
    public void Operations_that_are_only_queued_in_the_client_are_not_logged()
    {
        PendingOp queued = new(1, new ObjectId(1, "", "o"), null, [new StatOp()], static _ => "") { SubmittedMs = 0 };
        _detector.Check([queued], 60_000, static _ => "nobody");
        Assert.Equal(1, _detector.StalledCount);
        Assert.Empty(_lines);
    }

    private static PendingOp CreateWaitingOp(uint pg, long sinceMs) =>
        new(1, new ObjectId(1, "", "o"), null, [new StatOp()], static _ => "")
        {
            SubmittedMs = sinceMs,
            Target = new PgTarget(new PgId(1, pg), null!, null!, Epoch.None),
        };

    private sealed class ListLogger(List<string> lines) : ILogger
    {
        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public bool IsEnabled(LogLevel logLevel) => true;

        public void Log<TState>(
            LogLevel logLevel,
            EventId eventId,
            TState state,
            Exception? exception,
            Func<TState, Exception?, string> formatter
        ) => lines.Add($"{logLevel} {formatter(state, exception)}");
    }
}
