using System.Diagnostics;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Linux;
using Cairn.Nbd.Devices;

namespace Cairn.Nbd.Commands;

/// <summary>
/// Turns a server that was started as root into an unprivileged one, before it reads anything from a client or the
/// cluster. What still needs root runs in the processes of <see cref="HelperCommandLine"/>.
/// </summary>
internal static class PrivilegeSeparation
{
    private const int ReadOnlyCloseOnExec = 0x80000;

    /// <summary>A signal to the process group may reach a child before it reaches the server.</summary>
    private static readonly TimeSpan SignalDelay = TimeSpan.FromSeconds(1);

    /// <summary>The children are still needed while the server stops, so only its exit may close their input.</summary>
    private static readonly List<Process> Children = [];

    /// <summary>Starts the privileged children, gives the user its files, and switches to that user.</summary>
    /// <param name="claim">The claim on this host's devices, or null if the server attaches none.</param>
    /// <returns>The configuration, whose TLS directory is now the <see cref="KeyCopy"/>.</returns>
    public static async Task<CairnConfig> DropAsync(
        DaemonHost host,
        NbdOptions options,
        SystemUser user,
        HostClaim? claim
    )
    {
        if (claim is not null && !options.HasHelperService)
        {
            StartChild(host, HelperCommandLine.FormatDevicesArguments(user));
        }

        string tlsDirectory = await OpenKeyCopyAsync(host, options);
        CairnConfig config = host.LoadConfig(
            $"{options.Config.Entity}",
            [.. NbdOptions.ForcedOptions, KeyValuePair.Create("tls_dir", tlsDirectory)]
        );

        claim?.Markers.GiveTo(user);
        if (options.StateDirectory is not null)
        {
            user.OwnDirectory(options.StateDirectory);

            // The client library remembers the monitors' addresses there. The directory that systemd names is root's.
            Environment.SetEnvironmentVariable("STATE_DIRECTORY", Path.GetFullPath(options.StateDirectory));
        }

        user.Become();
        if (!Directory.Exists("/proc/1"))
        {
            host.Logger.ProcessesHidden(user.Name);
        }

        return config;
    }

    /// <returns>A path through a descriptor that stays open for the life of this process.</returns>
    private static async Task<string> OpenKeyCopyAsync(DaemonHost host, NbdOptions options)
    {
        Process child = StartChild(
            host,
            HelperCommandLine.FormatKeyArguments(options.Config.Entity.Id, options.ConfigArguments)
        );
        string? directory = await child.StandardOutput.ReadLineAsync(host.Stopping);
        int descriptor = directory is null ? -1 : Libc.open(directory, ReadOnlyCloseOnExec, mode: 0);
        if (descriptor < 0)
        {
            throw new IOException($"cannot copy the key of {options.Config.Entity}; see the previous error");
        }

        return $"/proc/self/fd/{descriptor}";
    }

    /// <summary>Starts a child that exits when this process does.</summary>
    private static Process StartChild(DaemonHost host, string[] arguments)
    {
        ProcessStartInfo start = new(HelperCommandLine.Executable, arguments)
        {
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
        };
        start.Environment.Remove("NOTIFY_SOCKET");
        Process child = Process.Start(start) ?? throw new IOException($"cannot start {start.FileName}");
        Children.Add(child);
        host.RunInBackground(stopping => FailAtExitAsync(child, host.Time, stopping));
        return child;
    }

    /// <summary>An unprivileged server cannot replace a child, so it exits, and its supervisor starts both again.</summary>
    private static async Task FailAtExitAsync(Process child, TimeProvider time, CancellationToken stopping)
    {
        await child.WaitForExitAsync(stopping);
        await Task.Delay(SignalDelay, time, stopping);
        string command = string.Join(' ', child.StartInfo.ArgumentList);
        throw new IOException($"'cairn {command}' has exited with status {child.ExitCode}; restart the server");
    }
}
