using Cairn.Client;
using Cairn.Nbd.Serving;
using Cairn.Simulation.Randomness;
using Cairn.Volumes;
using ClientProcess = Cairn.Simulation.Clients.ClientProcess;

namespace Cairn.Simulation.Attachments;

/// <summary>
/// Virtual machines that all have the same guest name and export name start, crash and migrate, while that export name
/// passes from one volume to another. Any step may be refused, but no machine may arrive on another volume or snapshot
/// than its own, or after its lock has been broken.
/// </summary>
/// <remarks>These volumes are separate from the workload's disk, but use the same servers and suffer their faults.</remarks>
internal sealed class NamesakeGuests(AttachmentWorld world, SeededRandom random, ClientProcess process)
{
    private const string VolumeName = "namesake";
    private const string CommonName = $"{AttachmentWorld.FirstPool}/{VolumeName}:guest=namesake";
    private const string SnapshotName = "s";
    private const string ReadOnlyName = $"{AttachmentWorld.FirstPool}/{VolumeName}@{SnapshotName}:guest=namesake";
    private const int MaxSteps = 40;

    private readonly List<Machine> _machines = [];
    private readonly List<string> _otherNames = [];
    private readonly string _exportName = random.Pick([CommonName, $"{CommonName}:shared", ReadOnlyName]);
    private int _starts;
    private int _migrations;

    public async Task RunAsync()
    {
        Func<Task>[] steps =
        [
            PassNameOnAsync,
            StartAsync,
            MigrateAsync,
            MigrateAsync,
            MigrateAsync,
            MigrateAsync,
            CrashAsync,
            DisplaceAsync,
        ];
        await TryAsync(PassNameOnAsync);
        await TryAsync(StartAsync);
        await TryAsync(MigrateAsync);
        for (int step = 0; step < MaxSteps && !world.IsOver; step++)
        {
            await TryAsync(random.Pick(steps));
            await process.DelayAsync(random.NextInRange(0, 1_000_000));
        }

        foreach (Machine machine in _machines)
        {
            await TryAsync(machine.StopAsync);
        }
    }

    private async Task TryAsync(Func<Task> step)
    {
        try
        {
            await step();
        }
        catch (CairnException e)
        {
            world.RecordFailure(process, "namesake", e);
        }
        catch (ConnectionBrokenException)
        {
            world.Record(process, "namesake lost its server");
        }
    }

    /// <summary>Gives the name to a new volume, or back to one that has had it before.</summary>
    private async Task PassNameOnAsync()
    {
        VolumePool pool = await VolumePool.OpenAsync(process.Client, AttachmentWorld.FirstPool);
        string? formerOwner = _otherNames.Count > 0 && random.NextBool(0.5) ? random.Pick(_otherNames) : null;
        if (world.AllVolumes.Any(static volume => volume.Record.Name == VolumeName))
        {
            string otherName = $"{VolumeName}-{world.NowUs}";
            await pool.RenameAsync(VolumeName, otherName);
            _otherNames.Add(otherName);
        }

        if (formerOwner is null)
        {
            await pool.CreateAsync(VolumeName, AttachmentWorld.InitialSize);
            await pool.Snapshots.CreateAsync(VolumeName, SnapshotName);
            return;
        }

        _otherNames.Remove(formerOwner);
        await pool.RenameAsync(formerOwner, VolumeName);
    }

    /// <summary>Makes the machines that use the volume of this name stale.</summary>
    private Task DisplaceAsync() => _exportName == ReadOnlyName ? ReplaceSnapshotAsync() : BreakLockAsync();

    private async Task BreakLockAsync()
    {
        VolumePool pool = await VolumePool.OpenAsync(process.Client, AttachmentWorld.FirstPool);
        await pool.BreakLockAsync(VolumeName);
    }

    private async Task ReplaceSnapshotAsync()
    {
        VolumePool pool = await VolumePool.OpenAsync(process.Client, AttachmentWorld.FirstPool);
        await pool.Snapshots.RemoveAsync(VolumeName, [SnapshotName], force: true);
        await pool.Snapshots.CreateAsync(VolumeName, SnapshotName);
    }

    private async Task StartAsync()
    {
        _starts++;
        Machine machine = await ConnectAsync(_exportName, address: $"namesake{_starts}");
        _machines.Add(machine);
        if (!machine.Export.Volume.IsReadOnly && random.NextBool(0.7))
        {
            await machine.Server.CallAsync(async () => await machine.Export.AdmitWriterAsync());
        }
    }

    private async Task MigrateAsync()
    {
        if (_machines.Count == 0)
        {
            return;
        }

        // Most of the older machines are refused, because their volume has lost its name.
        Machine source = random.NextBool(0.7) ? _machines[^1] : random.Pick(_machines);
        bool wasFenced = source.Export.Volume.Lost.IsCompleted;
        string serialOption = random.NextBool(0.85) ? $":serial={source.Serial}" : "";

        // All destinations on one server have the same address, so only the migration's ID distinguishes them.
        _migrations++;
        string exportName = $"{_exportName}{serialOption}:incoming={_migrations}";
        Machine destination = await ConnectAsync(exportName, address: "namesake-destination");
        world.Record(process, "namesake migrated");
        if (destination.Content != source.Content)
        {
            world.Report(
                "a migrating guest keeps its volume",
                $"one left {source.Content} and arrived on {destination.Content} at {world.NowUs} us"
            );
        }

        if (wasFenced)
        {
            world.Report("a fenced guest cannot migrate", $"one arrived on {destination.Serial} at {world.NowUs} us");
        }

        bool hasDestinationCrashed = random.NextBool(0.4);
        if (hasDestinationCrashed)
        {
            await destination.CrashAsync();
            if (random.NextBool(0.5))
            {
                await DisplaceAsync();
            }

            return;
        }

        _machines.Remove(source);
        _machines.Add(destination);
        await source.StopAsync();
    }

    /// <summary>The server awaits a crashed machine, so its attachment looks like that of a running one for a while.</summary>
    private async Task CrashAsync()
    {
        if (_machines.Count == 0)
        {
            return;
        }

        Machine machine = random.Pick(_machines);
        _machines.Remove(machine);
        await machine.CrashAsync();
    }

    private async Task<Machine> ConnectAsync(string exportName, string address)
    {
        NbdHost host = random.Pick(world.Hosts);
        NbdPeer peer = new(host.Name, address) { IsRemote = true };

        SimNbdServer server = host.Server;
        Export export = null!;
        await server.CallAsync(async () =>
        {
            export = await server.Exports.OpenAsync(exportName, peer, CancellationToken.None);
        });
        return new Machine(server, export);
    }

    private sealed record Machine(SimNbdServer Server, Export Export)
    {
        public string Serial => Export.Volume.Info.Serial;

        public string Content => $"{Export.Volume.Info.OriginalId}@{Export.Volume.Info.SnapshotId}";

        public Task CrashAsync() => Server.CallAsync(() => Server.Exports.Guests.InterruptAsync(Export));

        public Task StopAsync() => Server.CallAsync(() => Server.Exports.Guests.DisconnectAsync(Export));
    }
}
