using System.ComponentModel;
using System.Diagnostics;
using System.Runtime.InteropServices;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting;

namespace Cairn.Admin.Support;

/// <summary>
/// Collects the local host's part of a support bundle: its configuration and its daemons' recent log lines.
/// </summary>
internal static class HostFileCollector
{
    private const int MaxLines = 20_000;

    /// <summary>
    /// Adds a description of this host, its configuration file and the ends of its daemons' logs to a bundle.
    /// </summary>
    public static async Task CollectAsync(
        SupportBundleWriter bundle,
        CairnConfig config,
        IReadOnlyDictionary<string, string>? logFiles,
        TimeProvider time,
        CancellationToken cancellationToken
    )
    {
        bundle.Add("host/about.txt", DescribeHost(time));
        if (config.Path is not null)
        {
            AddFileTail(bundle, "host/cairn.conf", config.Path);
        }

        // The daemons of a dev cluster log to files, and all others to the journal.
        if (logFiles is null)
        {
            await AddJournalAsync(bundle, cancellationToken);
            return;
        }

        foreach ((string daemon, string path) in logFiles)
        {
            AddFileTail(bundle, $"host/{daemon}.log", path);
        }
    }

    private static string DescribeHost(TimeProvider time)
    {
        string now = Timestamp.Format(time.GetLocalNow());
        return $"created {now} on {Environment.MachineName} by cairn {ReleaseVersion.Text}\n"
            + $"{RuntimeInformation.OSDescription}, kernel {Environment.OSVersion.Version}, "
            + $"{Environment.ProcessorCount} CPUs\n";
    }

    private static void AddFileTail(SupportBundleWriter bundle, string name, string path)
    {
        try
        {
            IEnumerable<string> lines = File.ReadLines(path).TakeLast(MaxLines);
            string text = string.Concat(lines.Select(static line => line + "\n"));
            bundle.Add(name, text);
        }
        catch (Exception e)
            when (e is FileNotFoundException or DirectoryNotFoundException or UnauthorizedAccessException)
        {
            bundle.RecordMissing(name, e.Message);
        }
    }

    /// <summary>
    /// Adds the latest journal lines of Cairn's systemd units to a bundle, or records why they cannot be read.
    /// </summary>
    private static async Task AddJournalAsync(SupportBundleWriter bundle, CancellationToken cancellationToken)
    {
        const string Name = "host/journal.log";
        string[] arguments = ["--no-pager", "--output=short-iso-precise", $"--lines={MaxLines}", "--unit=cairn*"];
        ProcessStartInfo start = new("journalctl", arguments)
        {
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        };
        try
        {
            using Process journal = Process.Start(start)!;
            Task<string> readErrors = journal.StandardError.ReadToEndAsync(cancellationToken);
            string lines = await journal.StandardOutput.ReadToEndAsync(cancellationToken);
            await journal.WaitForExitAsync(cancellationToken);
            string errors = await readErrors;

            if (journal.ExitCode == 0)
            {
                bundle.Add(Name, lines + errors);
            }
            else
            {
                bundle.RecordMissing(Name, errors);
            }
        }
        catch (Win32Exception e)
        {
            bundle.RecordMissing(Name, e.Message);
        }
    }
}
