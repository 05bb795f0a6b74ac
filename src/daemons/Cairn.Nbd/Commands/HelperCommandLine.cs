using System.CommandLine;
using System.Net.Sockets;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Linux;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Helper;

namespace Cairn.Nbd.Commands;

/// <summary>
/// The hidden command <c>cairn nbd-helper</c>, which runs the two processes that stay root for an unprivileged NBD
/// server. <c>devices</c> runs the <see cref="HelperServer"/>, and <c>key</c> maintains the <see cref="KeyCopy"/>.
/// </summary>
internal static class HelperCommandLine
{
    public const string Name = "nbd-helper";

    private const string DevicesName = "devices";
    private const string KeyName = "key";
    private const string KeyCopyLocation = "/run";

    /// <summary>The path must be read before an upgrade replaces the file.</summary>
    public static readonly string Executable = Environment.ProcessPath!;

    private static readonly TimeSpan KeyPollInterval = TimeSpan.FromMilliseconds(500);
    private static readonly TimeSpan RenewalRetryInterval = TimeSpan.FromSeconds(10);

    private static readonly DaemonDescription Daemon = new($"cairn {Name}", "Cairn.Nbd")
    {
        IsService = true,

        // A request may be waiting for a device that the server no longer serves.
        StopTimeout = TimeSpan.FromSeconds(2),
    };

    private static readonly Argument<string> User = new("user");
    private static readonly Argument<string> Id = new("id");

    private static readonly Option<bool> Child = new("--child")
    {
        Description = "Stop when standard input is closed.",
        Recursive = true,
    };

    public static RootCommand Build()
    {
        Command devices = new(DevicesName, "Manage the kernel's NBD devices for a server that runs as this user.")
        {
            User,
        };
        Daemon.RunsDaemon(devices, ServeDevicesAsync);

        Command key = new(KeyName, "Keep a server's copy of the key of client.ID up to date, and print its directory.")
        {
            Id,
            Daemon.Options.Conf,
            Daemon.Options.Set,
        };
        Daemon.RunsDaemon(key, MaintainKeyAsync);

        Command helper = new(Name, "Do privileged work for cairn-nbd.") { devices, key, Child };
        return new RootCommand { helper };
    }

    public static string[] FormatDevicesArguments(SystemUser user) => [Name, DevicesName, Child.Name, user.Name];

    /// <param name="configuration">The options with which the server has found its configuration.</param>
    public static string[] FormatKeyArguments(string id, string[] configuration) =>
        [Name, KeyName, Child.Name, .. configuration, "--", id];

    /// <exception cref="ConfigException">The user does not exist.</exception>
    public static SystemUser RequireUser(string name) =>
        SystemUser.Find(name)
        ?? throw new ConfigException(
            ErrorCode.Usage,
            $"this host has no user {name}; create it with 'useradd --system --user-group {name}'"
        );

    private static async Task ServeDevicesAsync(DaemonHost host)
    {
        // While a device has no socket, its dirty pages cannot be written, and only this process can give it one.
        ReclaimDeadlockGuard.MarkAsIoFlusher(host.Logger);
        ReclaimDeadlockGuard.LockMemory(host.Logger);
        FollowParent(host);

        SystemUser user = RequireUser(host.Arguments.GetRequiredValue(User));
        RunDirectory.Create();
        DeviceHost devices = DeviceHost.CreateLocal(new KernelNbdDriver(), host.Time, host.Logger);
        HelperServer server = new(devices, user, host.Logger);
        using Socket listening = server.Listen(RunDirectory.HelperSocketPath);
        host.NotifyReady();
        await server.RunAsync(listening, host.Stopping);
    }

    private static async Task MaintainKeyAsync(DaemonHost host)
    {
        FollowParent(host);
        string id = host.Arguments.GetRequiredValue(Id);
        string client = $"client.{id}";
        using KeyCopy copy = new(host.LoadConfig(client).TlsDirectory, client, KeyCopyLocation);
        copy.Update();
        await host.Arguments.InvocationConfiguration.Output.WriteLineAsync(copy.CopyDirectory);

        string lastError = "";
        long? failedAt = null;
        while (true)
        {
            await Task.Delay(KeyPollInterval, host.Time, host.Stopping);
            bool canRenew = failedAt is null || host.Time.GetElapsedTime(failedAt.Value) >= RenewalRetryInterval;
            string error = await TryUpdateKeyAsync(host, copy, id, canRenew);
            if (error.Length > 0 && error != lastError)
            {
                host.Logger.CannotUpdateKey(client, error);
            }

            if (error.Length > 0 && canRenew)
            {
                failedAt = host.Time.GetTimestamp();
            }

            lastError = error;
        }
    }

    /// <returns>The reason for a failure, or an empty string.</returns>
    private static async Task<string> TryUpdateKeyAsync(DaemonHost host, KeyCopy copy, string id, bool canRenew)
    {
        try
        {
            // The update comes first, so that the server gets a new key even while renewals fail.
            bool needsRenewal = copy.IsChangedByServer;
            copy.Update();
            if (needsRenewal && canRenew)
            {
                await RenewHostCertificateAsync(host, id);
                copy.Reset();
                copy.Update();
            }

            return "";
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return e.Message;
        }
    }

    /// <summary>The host asks the monitors itself, because it cannot trust what the server has received.</summary>
    private static async Task RenewHostCertificateAsync(DaemonHost host, string id)
    {
        string[] configuration = Daemon.Options.FormatConfigArguments(host.Arguments);
        await Tool.RunAsync([Executable, "auth", "renew", "--id", id, .. configuration], host.Stopping);
    }

    private static void FollowParent(DaemonHost host)
    {
        if (host.Arguments.GetValue(Child))
        {
            CurrentProcess.TerminateAtEndOfInput();
        }
    }
}
