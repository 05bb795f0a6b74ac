using System.Collections.Concurrent;
using System.Globalization;
using Microsoft.Extensions.Logging;

namespace Cairn.Daemons;

/// <summary>Retains the most recent log lines of this process for a crash report.</summary>
internal sealed class RecentLogBuffer(TimeProvider time) : ILoggerProvider, ILogger
{
    private const int MaxLines = 50;

    private static readonly ConcurrentQueue<string> Lines = [];

    public static IReadOnlyList<string> All => [.. Lines];

    public ILogger CreateLogger(string categoryName) => this;

    public IDisposable? BeginScope<TState>(TState state)
        where TState : notnull => null;

    public bool IsEnabled(LogLevel logLevel) => true;

    public void Log<TState>(
        LogLevel logLevel,
        EventId eventId,
        TState state,
        Exception? exception,
        Func<TState, Exception?, string> formatter
    )
    {
        DateTimeOffset now = time.GetUtcNow();
        string message = formatter(state, exception);
        string line = string.Create(
            CultureInfo.InvariantCulture,
            $"{now:yyyy-MM-ddTHH:mm:ss.fff}Z {logLevel}: {message}"
        );

        Lines.Enqueue(line);
        while (Lines.Count > MaxLines)
        {
            Lines.TryDequeue(out _);
        }
    }

    public void Dispose() { }
}
