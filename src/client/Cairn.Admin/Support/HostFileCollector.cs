using System.ComponentModel;
using System.Diagnostics;
using System.Runtime.InteropServices;
using Cairn.Admin.Dev;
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

    public static async Task CollectAsync(
        SupportBundleWriter bundle,
        CairnConfig config,
        TimeProvider time,
        CancellationToken cancellationToken
    )
    {
        bundle.Add(
            "host/about.txt",
            $"created {Timestamp.Format(time.GetLocalNow())} on {Environment.MachineName} by cairn {ReleaseVersion.Text}\n"
                + $"{RuntimeInformation.OSDescription}, kernel {Environment.OSVersion.Version}, {Environment.ProcessorCount} CPUs\n"
        );
        if (config.Path is not null)
        {
            AddFileTail(bundle, "host/cairn.conf", config.Path);
        }

        if (Path.GetDirectoryName(config.Path) is not { } directory || DevCluster.TryLoad(directory) is not { } dev)
        {
            await AddJournalAsync(bundle, cancellationToken);
            return;
        }

        foreach (DevDaemon daemon in dev.Daemons)
        {
            AddFileTail(bundle, $"host/{daemon.Name}.log", dev.GetLogPath(daemon));
        }
    }

    private static void AddFileTail(SupportBundleWriter bundle, string name, string path)
    {
        try
        {
            bundle.Add(name, string.Concat(File.ReadLines(path).TakeLast(MaxLines).Select(static line => line + "\n")));
        }
        catch (Exception e)
            when (e is FileNotFoundException or DirectoryNotFoundException or UnauthorizedAccessException)
        {
            bundle.RecordMissing(name, e.Message);
        }
    }

    private static async Task AddJournalAsync(SupportBundleWriter bundle, CancellationToken cancellationToken)
    {
        const string Name = "host/journal.log";
        ProcessStartInfo start = new(
            "journalctl",
            ["--no-pager", "--output=short-iso-precise", $"--lines={MaxLines}", "--unit=cairn*"]
        )
        {
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        };
        try
        {
            using Process journal = Process.Start(start)!;
            Task<string> error = journal.StandardError.ReadToEndAsync(cancellationToken);
            string lines = await journal.StandardOutput.ReadToEndAsync(cancellationToken);
            await journal.WaitForExitAsync(cancellationToken);
            if (journal.ExitCode == 0)
            {
                bundle.Add(Name, lines + await error);
            }
            else
            {
                bundle.RecordMissing(Name, await error);
            }
        }
        catch (Win32Exception e)
        {
            bundle.RecordMissing(Name, e.Message);
        }
    }
}
