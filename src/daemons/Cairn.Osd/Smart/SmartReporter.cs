using Cairn.Maps.Stats;
using Microsoft.Extensions.Logging;

namespace Cairn.Osd.Smart;

/// <summary>Follows the <see cref="SmartSummaryFile"/>, and provides the warnings for the disks of one OSD.</summary>
/// <remarks>A disk that disappears from the summary keeps its last result, so that missing data clears no warning.</remarks>
internal sealed class SmartReporter(IReadOnlyList<PhysicalDisk> disks, string summaryPath, ILogger logger)
{
    private static readonly TimeSpan RefreshInterval = TimeSpan.FromSeconds(30);

    private readonly Dictionary<PhysicalDisk, SmartResult> _results = [];
    private volatile SmartReport[] _failingDisks = [];
    private string? _lastProblem;

    public IReadOnlyList<SmartReport> FailingDisks => _failingDisks;

    public static SmartReporter Create(string dataDirectory, ILogger logger)
    {
        IEnumerable<string> devices = DeviceClassDetector.ListStoreDevices(dataDirectory);
        PhysicalDisk[] disks = [.. devices.SelectMany(PhysicalDisk.ListUnder).Distinct()];
        return new SmartReporter(disks, SmartSummaryFile.DefaultPath, logger);
    }

    public async Task RunAsync(TimeProvider time, CancellationToken stopping)
    {
        using var timer = new PeriodicTimer(RefreshInterval, time);
        do
        {
            Refresh();
        } while (await timer.WaitForNextTickAsync(stopping));
    }

    public void Refresh()
    {
        Dictionary<string, SmartResult> summary = ReadSummary();
        foreach (PhysicalDisk disk in disks)
        {
            SmartResult? result = summary.GetValueOrDefault(disk.Id);
            if (result is not null)
            {
                _results[disk] = result;
            }
        }

        var failing = _results.Where(static entry => entry.Value.Warnings.Length > 0);
        _failingDisks = [.. failing.Select(static entry => CreateReport(entry.Key, entry.Value))];
    }

    private static SmartReport CreateReport(PhysicalDisk disk, SmartResult result) =>
        new()
        {
            Device = disk.Device,
            Model = result.Model,
            Serial = result.Serial,
            Warnings = { result.Warnings },
            CheckedUnixMs = result.CheckedAt.ToUnixTimeMilliseconds(),
        };

    private Dictionary<string, SmartResult> ReadSummary()
    {
        try
        {
            Dictionary<string, SmartResult> summary = SmartSummaryFile.Read(summaryPath);
            _lastProblem = null;
            return summary;
        }
        catch (IOException e)
        {
            if (e.Message != _lastProblem)
            {
                _lastProblem = e.Message;
                logger.SmartSummaryUnreadable(e.Message);
            }

            return [];
        }
    }
}
