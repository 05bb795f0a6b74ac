using System.Text.Json;
using Cairn.Linux;
using Cairn.Messaging;

namespace Cairn.Osd.Smart;

/// <summary>Runs smartctl for each disk, and updates the <see cref="SmartSummaryFile"/>.</summary>
/// <param name="smartctl">The command that starts smartctl.</param>
/// <param name="output">Receives a line for each disk.</param>
internal sealed class SmartCollector(string[] smartctl, string summaryPath, TextWriter output, TimeProvider time)
{
    /// <summary>A failing disk may never reply, and must not keep the others from being checked.</summary>
    private static readonly TimeSpan DiskTimeout = TimeSpan.FromMinutes(1);

    /// <exception cref="IOException">smartctl cannot be started, or the summary cannot be written.</exception>
    public async Task CollectAsync(IEnumerable<PhysicalDisk> disks)
    {
        // A warning stands until a later check of the same disk succeeds, because a failing disk may stop answering.
        Dictionary<string, SmartResult> results = ReadEarlierWarnings();
        foreach (PhysicalDisk disk in disks)
        {
            SmartResult? result = await CheckAsync(disk);
            await output.WriteLineAsync($"{disk.Device}: {Describe(result)}");
            if (result is not null)
            {
                results[disk.Id] = result;
            }
        }

        SmartSummaryFile.Write(summaryPath, results);
    }

    private static string Describe(SmartResult? result)
    {
        if (result is null)
        {
            return "no SMART data";
        }

        return result.Warnings.Length == 0 ? "no warnings" : string.Join("; ", result.Warnings);
    }

    private Dictionary<string, SmartResult> ReadEarlierWarnings()
    {
        try
        {
            return SmartSummaryFile.Read(summaryPath).Where(static r => r.Value.Warnings.Length > 0).ToDictionary();
        }
        catch (IOException e)
        {
            output.WriteLine($"{e.Message}; replacing it");
            return [];
        }
    }

    private async Task<SmartResult?> CheckAsync(PhysicalDisk disk)
    {
        try
        {
            // A disk that is asleep is not woken.
            string[] command = [.. smartctl, "--json", "--all", "--nocheck=standby", disk.Device];
            using TimeoutSource timeout = new(DiskTimeout, time, CancellationToken.None);
            string json = await Tool.RunIgnoringExitCodeAsync(command, timeout.Token);
            return SmartctlParser.Parse(json, time.GetUtcNow());
        }
        catch (Exception e) when (e is OperationCanceledException or JsonException)
        {
            string problem = e is JsonException ? "printed no valid JSON; version 7.0 or later is needed" : "timed out";
            await output.WriteLineAsync($"{disk.Device}: smartctl {problem}");
            return null;
        }
    }
}
