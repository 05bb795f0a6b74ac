using System.Collections.Concurrent;
using System.Globalization;
using Microsoft.Extensions.Logging;

namespace Cairn.Daemons;

/// <summary>Keeps the last lines of this process's log for a crash report.</summary>
internal sealed class RecentLines(TimeProvider time) : ILoggerProvider, ILogger
{
    private const int LinesMax = 50;

    private static readonly ConcurrentQueue<string> s_lines = [];

    public static IReadOnlyList<string> All => [.. s_lines];

    public ILogger CreateLogger(string categoryName) => this;

    public IDisposable? BeginScope<TState>(TState state)
        where TState : notnull => null;

    public bool IsEnabled(LogLevel logLevel) => true;

    public void Log<TState>(
        LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
    {
        s_lines.Enqueue(string.Create(
            CultureInfo.InvariantCulture, $"{time.GetUtcNow():yyyy-MM-ddTHH:mm:ss.fff}Z {logLevel}: {formatter(state, exception)}"));
        while (s_lines.Count > LinesMax)
        {
            s_lines.TryDequeue(out _);
        }
    }

    public void Dispose()
    {
    }
}
