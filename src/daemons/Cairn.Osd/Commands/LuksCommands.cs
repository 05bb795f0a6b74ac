using System.CommandLine;
using Cairn.Configuration;
using Cairn.Hosting;
using Cairn.Linux;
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

    /// <param name="options">The options that select the OSD.</param>
    /// <param name="guard">Runs a command, and converts its exceptions into an error message and an exit code.</param>
    public static IEnumerable<Command> Create(
        Option[] options,
        Func<ParseResult, CairnConfig> load,
        Func<Func<Task<int>>, Task<int>> guard
    )
    {
        Option<Guid> uuid = new("--uuid")
        {
            Description = "UUID that the cluster assigned to the OSD.",
            Required = true,
        };
        Option<string> recoveryKey = new("--recovery-key")
        {
            Description =
                "Unlock with the recovery key in this file (- for standard input), and give the monitors the disk key.",
        };
        Option<bool> offline = new("--offline") { Description = "With --recovery-key: do not contact the monitors." };
        Option<bool> retry = new("--retry")
        {
            Description = "Keep trying until the devices and the monitors are available.",
        };
        yield return Define(
            new("encrypt", "Format the OSD's empty LUKS devices with a new key, and unlock them for mkfs.") { uuid },
            (config, parsed, stop) =>
                RunAsync(config, async monitors =>
                    await new EncryptedDisks(config).CreateAsync(
                        new StoreIdentity(config.Fsid, parsed.GetValue(uuid), GetId(config)),
                        (await DiskCommands.FetchMapAsync(monitors, stop)).Encryption,
                        new MonitorDiskKeyStore(monitors),
                        stop
                    )
                )
        );
        yield return Define(
            new("unlock", "Unlock the OSD's encrypted devices with its key from the monitors.")
            {
                recoveryKey,
                offline,
                retry,
            },
            (config, parsed, stop) =>
                parsed.GetValue(recoveryKey) is { } file
                    ? RecoverAsync(config, KernelPath.ResolveParents(file), parsed.GetValue(offline), stop)
                    : UnlockAsync(config, parsed.GetValue(retry), stop)
        );
        yield return Define(new("lock", "Lock the encrypted devices of a stopped OSD."), static (config, _, stop) =>
            new EncryptedDisks(config).LockAsync(stop)
        );

        Command Define(Command command, Func<CairnConfig, ParseResult, CancellationToken, Task> run)
        {
            Array.ForEach(options, command.Add);
            command.SetAction(
                (parsed, stop) =>
                    guard(async () =>
                    {
                        Task running = run(load(parsed), parsed, stop);
                        await running.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                        await (
                            running.IsCanceled
                                ? throw new OsdStartException(ErrorCode.Interrupted, "interrupted")
                                : running
                        );
                        return 0;
                    })
            );
            return command;
        }
    }

    private static async Task UnlockAsync(CairnConfig config, bool retries, CancellationToken stop)
    {
        EncryptedDisks disks = new(config);
        for (string? reported = null; !disks.IsUnlocked; )
        {
            try
            {
                await RunAsync(config, async monitors =>
                {
                    DiskKeyManager keys = disks.OpenKeys(GetId(config), new MonitorDiskKeyStore(monitors));
                    await disks.UnlockAsync(keys, await keys.FetchKeysAsync(stop), stop);
                });
            }
            catch (Exception e) when (retries && OsdCommandLine.IsOperationalError(e))
            {
                await (e.Message == reported ? TextWriter.Null : Console.Error).WriteLineAsync(
                    $"cairn-osd: {reported = e.Message}"
                );
                await Task.Delay(RetryDelay, TimeProvider.System, stop);
            }
        }
    }

    private static async Task RecoverAsync(CairnConfig config, string file, bool isOffline, CancellationToken stop)
    {
        using RecoveryKey recoveryKey = RecoveryKey.Read(file);
        EncryptedDisks disks = new(config);
        DiskKeyManager offline = disks.OpenKeys(GetId(config), store: null!);
        Secret[] keys = await offline.UnsealKeysAsync(recoveryKey, stop);
        await disks.UnlockAsync(offline, keys, stop);
        await (
            isOffline
                ? Task.CompletedTask
                : RunAsync(config, monitors =>
                    disks.OpenKeys(GetId(config), new MonitorDiskKeyStore(monitors)).StoreKeysAsync(keys, stop)
                )
        );
    }

    /// <summary>Runs an action with the OSD's own certificate. If it fails, 'cairn health' shows the reason.</summary>
    private static async Task RunAsync(CairnConfig config, Func<MonitorSession, Task> action)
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

    private static int GetId(CairnConfig config) =>
        int.Parse(config.Entity.Id, System.Globalization.CultureInfo.InvariantCulture);
}
