using System.ComponentModel;
using System.Diagnostics;
using System.Runtime.InteropServices;
using Cairn.Cli.Dev;
using Cairn.Configuration;
using Cairn.Hosting;

namespace Cairn.Cli.Support;

/// <summary>What a support bundle has of the host on which it is made: its configuration, and the last lines of its daemons.</summary>
internal static class HostFiles
{
    private const int LinesMax = 20_000;

    public static async Task AddAsync(BundleFile bundle, CairnConfig config, TimeProvider time, CancellationToken cancellationToken)
    {
        bundle.Add(
            "host/about.txt",
            $"made {time.GetUtcNow():O} on {Environment.MachineName} by cairn {ProgramVersion.Text}\n"
            + $"{RuntimeInformation.OSDescription}, kernel {Environment.OSVersion.Version}, {Environment.ProcessorCount} processors\n");
        if (config.Path is not null)
        {
            AddLines(bundle, "host/cairn.conf", config.Path);
        }

        if (Path.GetDirectoryName(config.Path) is not { } folder || DevCluster.TryLoad(folder) is not { } dev)
        {
            await AddJournalAsync(bundle, cancellationToken);
            return;
        }

        foreach (DevDaemon daemon in dev.Daemons)
        {
            AddLines(bundle, $"host/{daemon.Name}.log", dev.LogOf(daemon));
        }
    }

    private static void AddLines(BundleFile bundle, string name, string path)
    {
        try
        {
            bundle.Add(name, string.Concat(File.ReadLines(path).TakeLast(LinesMax).Select(static line => line + "\n")));
        }
        catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException or UnauthorizedAccessException)
        {
            bundle.Miss(name, e.Message);
        }
    }

    private static async Task AddJournalAsync(BundleFile bundle, CancellationToken cancellationToken)
    {
        const string Name = "host/journal.log";
        ProcessStartInfo start = new("journalctl", ["--no-pager", "--output=short-iso-precise", $"--lines={LinesMax}", "--unit=cairn*"])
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
                bundle.Miss(Name, await error);
            }
        }
        catch (Win32Exception e)
        {
            bundle.Miss(Name, e.Message);
        }
    }
}
