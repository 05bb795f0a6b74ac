using System.Diagnostics;

namespace Cairn.Backups;

/// <summary>
/// A program that an administrator has installed on the service's host. It is called with "freeze" before a snapshot and
/// with "thaw" after it, each followed by the volumes.
/// </summary>
/// <remarks>
/// Both calls are made by one shell, which thaws as soon as its standard input is closed. A guest therefore does not
/// stay frozen if this process is killed.
/// </remarks>
/// <param name="name">A file name without a directory, because the service can write the policy that has it.</param>
internal sealed class FreezeHook(string directory, string name, IEnumerable<VolumeInfo> volumes)
{
    private const int TimeoutSeconds = 60;

    /// <summary>The exit code of timeout(1) after a timeout.</summary>
    private const int TimedOut = 124;

    /// <summary>The shell's exit code if it has thawed before the snapshot was complete.</summary>
    private const int ThawedEarly = 99;

    /// <summary>How long the shell of a killed process can live: for the rest of the freeze, and for the thaw.</summary>
    public static readonly TimeSpan MaxOrphanLifetime = TimeSpan.FromSeconds(2 * (TimeoutSeconds + 5));

    /// <summary>The shell prints the result of the freeze. The hook's own output goes to the service's log.</summary>
    private static readonly string Script = $"""
        trap : HUP INT PIPE TERM
        timeout -k 5 {TimeoutSeconds} "$0" freeze "$@" </dev/null >&2
        echo $?
        timeout {TimeoutSeconds} cat >/dev/null
        waited=$?
        timeout -k 5 {TimeoutSeconds} "$0" thaw "$@" </dev/null >&2 || exit
        [ $waited = 0 ] || exit {ThawedEarly}
        """;

    /// <inheritdoc cref="SnapshotWrapper"/>
    /// <exception cref="BackupException">The hook is missing or has failed, so the snapshot must not be used.</exception>
    public async Task RunAsync(Func<CancellationToken, Task> createSnapshot, CancellationToken token)
    {
        using Process shell = Start();
        try
        {
            string? result = await shell.StandardOutput.ReadLineAsync(token);
            if (result != "0")
            {
                throw CreateFailure($"has failed to freeze the volumes ({DescribeExit(result)})");
            }

            await createSnapshot(token);
        }
        finally
        {
            // A freeze that has failed may have frozen a part of the volumes, so they are thawed in any case.
            shell.StandardInput.Close();
            await shell.WaitForExitAsync(CancellationToken.None);
        }

        if (shell.ExitCode == ThawedEarly)
        {
            throw CreateFailure($"has thawed the volumes, because the snapshot took over {TimeoutSeconds} seconds");
        }

        if (shell.ExitCode != 0)
        {
            throw CreateFailure($"has failed to thaw the volumes ({DescribeExit($"{shell.ExitCode}")})");
        }
    }

    private static string DescribeExit(string? code) =>
        code == $"{TimedOut}" ? $"no result within {TimeoutSeconds} seconds" : $"exit code {code ?? "unknown"}";

    private Process Start()
    {
        BackupCatalog.RequireValidName("hook", name);

        string program = Path.Combine(directory, name);
        if (!File.Exists(program))
        {
            throw new BackupException(
                ErrorCode.NotFound,
                $"the hook {program} does not exist on {Environment.MachineName}; install it on each host of the service"
            );
        }

        IEnumerable<string> paths = volumes.Select(static volume => $"{volume}");
        ProcessStartInfo start = new("/bin/sh", ["-c", Script, program, .. paths])
        {
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
        };
        return Process.Start(start)!;
    }

    private BackupException CreateFailure(string problem) =>
        new(ErrorCode.Failed, $"hook '{name}' {problem}; see the log of cairn-backup on {Environment.MachineName}");
}
