using System.CommandLine;
using System.Globalization;
using Cairn.Configuration;
using Cairn.Hosting;
using Cairn.Linux;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging.ControlPlane;
using Cairn.Osd.Encryption;
using Cairn.Security;
using Cairn.Store;
using Microsoft.Extensions.Logging.Abstractions;
using Command = System.CommandLine.Command;

namespace Cairn.Osd.Commands;

/// <summary>The commands of <c>cairn-osd</c> that create, unlock and lock encrypted devices.</summary>
internal static class LuksCommands
{
    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(3);

    private static readonly Option<Guid> UuidOption = new("--uuid")
    {
        Description = "UUID that the cluster assigned to the OSD.",
        Required = true,
    };

    private static readonly Option<string> RecoveryKeyOption = new("--recovery-key")
    {
        Description =
            "Unlock with the recovery key in this file (- for standard input), and give the monitors the disk key.",
    };

    private static readonly Option<bool> OfflineOption = new("--offline")
    {
        Description = "With --recovery-key: do not contact the monitors.",
    };

    private static readonly Option<bool> RetryOption = new("--retry")
    {
        Description = "Keep trying until the devices and the monitors are available.",
    };

    private delegate Task Handler(CairnConfig config, ParseResult parsed, CancellationToken stop);

    /// <summary>Creates the commands that encrypt, unlock and lock an OSD's devices.</summary>
    /// <param name="options">The options that select the OSD.</param>
    /// <param name="loadConfig">Returns the OSD's configuration for a parsed command line.</param>
    /// <param name="runWithErrorHandling">Runs a command, and turns exceptions into a message and an exit code.</param>
    public static IEnumerable<Command> Create(
        Option[] options,
        Func<ParseResult, CairnConfig> loadConfig,
        Func<Func<Task<int>>, Task<int>> runWithErrorHandling
    )
    {
        Command encrypt = CreateEncryptCommand();
        Configure(encrypt, EncryptAsync);

        Command unlock = CreateUnlockCommand();
        Configure(unlock, UnlockAsync);

        Command lockDevices = new("lock", "Lock the encrypted devices of a stopped OSD.");
        Configure(lockDevices, static (config, _, stop) => new EncryptedDisks(config).LockAsync(stop));

        return [encrypt, unlock, lockDevices];

        void Configure(Command command, Handler handler)
        {
            foreach (Option option in options)
            {
                command.Add(option);
            }

            command.SetAction(
                (parsed, stop) => runWithErrorHandling(() => RunAsync(handler, loadConfig(parsed), parsed, stop))
            );
        }
    }

    private static Command CreateUnlockCommand()
    {
        return new Command("unlock", "Unlock the OSD's encrypted devices with its key from the monitors.")
        {
            RecoveryKeyOption,
            OfflineOption,
            RetryOption,
        };
    }

    private static Command CreateEncryptCommand()
    {
        return new Command("encrypt", "Format the OSD's empty LUKS devices with a new key, and unlock them for mkfs.")
        {
            UuidOption,
        };
    }

    private static async Task<int> RunAsync(
        Handler handler,
        CairnConfig config,
        ParseResult parsed,
        CancellationToken stop
    )
    {
        try
        {
            await handler(config, parsed, stop);
            return 0;
        }
        catch (OperationCanceledException)
        {
            // The error handler would report a cancellation as success, which is right only for the daemon.
            throw new OsdStartException(ErrorCode.Interrupted, "interrupted");
        }
    }

    private static Task EncryptAsync(CairnConfig config, ParseResult parsed, CancellationToken stop)
    {
        return WithMonitorsAsync(config, async monitors =>
        {
            var disks = new EncryptedDisks(config);
            var owner = new StoreIdentity(config.Fsid, parsed.GetValue(UuidOption), GetId(config));
            OsdMap map = await DiskCommands.FetchMapAsync(monitors, stop);
            await disks.CreateAsync(owner, map.Encryption, new MonitorDiskKeyStore(monitors), stop);
        });
    }

    private static Task UnlockAsync(CairnConfig config, ParseResult parsed, CancellationToken stop)
    {
        string? keyFile = parsed.GetValue(RecoveryKeyOption);
        if (keyFile is null)
        {
            return UnlockWithMonitorsAsync(config, shouldRetry: parsed.GetValue(RetryOption), stop);
        }

        keyFile = KernelPath.ResolveParents(keyFile);
        return UnlockWithRecoveryKeyAsync(config, keyFile, isOffline: parsed.GetValue(OfflineOption), stop);
    }

    /// <summary>
    /// Unlocks the devices with the keys from the monitors. With <paramref name="shouldRetry"/>, it keeps trying after
    /// operational errors, and prints an error only if it differs from the previous one.
    /// </summary>
    private static async Task UnlockWithMonitorsAsync(CairnConfig config, bool shouldRetry, CancellationToken stop)
    {
        EncryptedDisks disks = new(config);
        string? lastError = null;
        while (!disks.IsUnlocked)
        {
            try
            {
                await WithMonitorsAsync(config, monitors => FetchKeysAndUnlockAsync(config, disks, monitors, stop));
            }
            catch (Exception e) when (shouldRetry && OsdCommandLine.Daemon.IsOperationalError(e))
            {
                if (e.Message != lastError)
                {
                    lastError = e.Message;
                    await Console.Error.WriteLineAsync($"cairn-osd: {e.Message}");
                }

                await Task.Delay(RetryDelay, TimeProvider.System, stop);
            }
        }
    }

    private static async Task FetchKeysAndUnlockAsync(
        CairnConfig config,
        EncryptedDisks disks,
        MonitorSession monitors,
        CancellationToken stop
    )
    {
        DiskKeyManager manager = disks.OpenKeys(GetId(config), new MonitorDiskKeyStore(monitors));
        Secret[] keys = await manager.FetchKeysAsync(stop);
        await disks.UnlockAsync(manager, keys, stop);
    }

    /// <summary>
    /// Unlocks the devices with the keys that are sealed in their headers. Unless it is offline, it then stores those
    /// keys in the monitors.
    /// </summary>
    private static async Task UnlockWithRecoveryKeyAsync(
        CairnConfig config,
        string file,
        bool isOffline,
        CancellationToken stop
    )
    {
        using RecoveryKey recoveryKey = RecoveryKey.Read(file);
        EncryptedDisks disks = new(config);

        // Unsealing and unlocking use only the devices, so this manager needs no key store.
        DiskKeyManager offlineManager = disks.OpenKeys(GetId(config), store: null!);
        Secret[] keys = await offlineManager.UnsealKeysAsync(recoveryKey, stop);
        await disks.UnlockAsync(offlineManager, keys, stop);
        if (isOffline)
        {
            return;
        }

        await WithMonitorsAsync(config, monitors =>
        {
            DiskKeyManager manager = disks.OpenKeys(GetId(config), new MonitorDiskKeyStore(monitors));
            return manager.StoreKeysAsync(keys, stop);
        });
    }

    /// <summary>
    /// Connects to the monitors with the OSD's own certificate, and runs an action. An I/O or startup error is also
    /// reported to the monitors, so that 'cairn health' shows it.
    /// </summary>
    private static async Task WithMonitorsAsync(CairnConfig config, Func<MonitorSession, Task> action)
    {
        using EntityIdentity identity = EntityIdentity.Load(
            config.TlsDirectory,
            config.Entity,
            config.GetText("osd_data")
        );
        HostPort[] addresses = RunCommand.GetMonitorAddresses(config);
        await using MonitorSession monitors = new(
            addresses,
            identity,
            config.Fsid,
            config.GetDuration("rados_mon_op_timeout"),
            NullLogger.Instance
        );

        try
        {
            await action(monitors);
        }
        catch (Exception e) when (e is IOException or OsdStartException)
        {
            await ExitReasonReporter.ReportAsync(addresses, identity, e.Message);
            throw;
        }
    }

    private static int GetId(CairnConfig config) => int.Parse(config.Entity.Id, CultureInfo.InvariantCulture);
}
