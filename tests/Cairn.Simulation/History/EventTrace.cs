using System.Globalization;
using Cairn.Common;

namespace Cairn.Simulation.History;

/// <summary>
/// A human-readable trace of a run. It retains the most recent lines, and always a checksum of all lines for comparing
/// two runs.
/// </summary>
/// <param name="linesMax">The number of lines to retain, or 0 for none.</param>
public sealed class EventTrace(int linesMax)
{
    /// <summary>
    /// How messages about open volumes name the real process. Simulated clients share it, and it differs between runs.
    /// </summary>
    private static readonly string RealProcess =
        $"{File.ReadAllText("/proc/self/comm").Trim()}[{Environment.ProcessId}]";

    private readonly Queue<string> _lines = new();

    /// <summary>A checksum that is equal for two runs only if they were identical.</summary>
    public uint Checksum { get; private set; }

    public IEnumerable<string> Lines => _lines;

    /// <summary>
    /// Whether lines are retained. Formatting is expensive, so purely informational lines can be skipped otherwise.
    /// </summary>
    public bool IsEnabled => linesMax > 0;

    public void Add(long atUs, string text)
    {
        text = text.Replace(RealProcess, "application", StringComparison.Ordinal);
        Checksum = Crc32C.Append(Checksum, System.Runtime.InteropServices.MemoryMarshal.AsBytes(text.AsSpan()));
        Checksum = Crc32C.Append(Checksum, BitConverter.GetBytes(atUs));
        if (linesMax == 0)
        {
            return;
        }

        if (_lines.Count >= linesMax)
        {
            _lines.Dequeue();
        }

        _lines.Enqueue(string.Create(CultureInfo.InvariantCulture, $"{atUs / 1e6, 11:F6} {text}"));
    }
}
