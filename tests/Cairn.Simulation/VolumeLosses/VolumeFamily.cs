using Cairn.Client;
using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Volumes;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;
using Cairn.Volumes;
using Cairn.Volumes.Catalog;

namespace Cairn.Simulation.VolumeLosses;

/// <summary>
/// A volume with its clones and copies, and the processes that use them. One task takes all steps of a family, so its
/// model needs no rules for races between commands. Several families run at once, so that a loss meets several steps.
/// </summary>
internal sealed class VolumeFamily(SimCluster simCluster, SeededRandom random, CatalogObserver observer, int number)
{
    private const string OnlyNamedVolumesFail = "only a volume that a loss names fails, and only until it is reopened";

    private const long PollIntervalUs = 200_000;

    private readonly string _prefix = $"f{number}-";
    private int _lastName;

    public SimCluster Cluster => simCluster;

    public SeededRandom Random => random;

    public CatalogObserver Observer => observer;

    /// <summary>The process that runs the commands, and opens the fresh handles.</summary>
    public ClientProcess Administrator { get; } = simCluster.AddClient();

    /// <summary>The process that has the long-lived handles for writing.</summary>
    public ClientProcess Writer { get; } = simCluster.AddClient();

    /// <summary>The process that has the long-lived handles for reading.</summary>
    public ClientProcess Reader { get; } = simCluster.AddClient();

    /// <summary>The volumes, including those in the trash, but not their replicas and standbys.</summary>
    public List<TrackedVolume> Volumes { get; } = [];

    public int Operations { get; private set; }

    public string LastOperation { get; private set; } = "";

    public bool HasUnacknowledgedLoss => simCluster.Monitor.Map.Losses.Unacknowledged.Any();

    public long NowUs => simCluster.Events.NowUs;

    public string CreateName(string kind)
    {
        _lastName++;
        return $"{_prefix}{kind}{_lastName}";
    }

    public VolumePool OpenPool(long pool) => VolumePool.Open(Administrator.Client, pool);

    public VolumePool OpenPool(TrackedVolume volume) => OpenPool(volume.Key.Pool);

    /// <summary>Makes a call, which may fail only if a loss has named one of its volumes since a given time.</summary>
    /// <param name="kind">The kind of call, for the coverage report.</param>
    /// <param name="volumes">The names of the volumes.</param>
    /// <returns>Whether it has succeeded.</returns>
    public async Task<bool> TryAsync(string kind, string details, string[] volumes, long sinceUs, Func<Task> call)
    {
        string what = $"{kind} {details}";
        int losses = observer.Losses;
        Operations++;
        LastOperation = what;
        simCluster.Trace($"volumes: {what}");
        try
        {
            await call();
        }
        catch (CairnException e)
        {
            simCluster.Trace($"volumes: {what}: {e.Code}: {e.Message}");
            if (!Array.Exists(volumes, name => observer.WasNamed(name, sinceUs)))
            {
                throw new ViolationException(OnlyNamedVolumesFail, $"{what} has failed with {e.Code}: {e.Message}");
            }

            simCluster.Coverage.Count("failed", $"{kind}: {e.Code}");
            return false;
        }

        simCluster.Trace($"volumes: {what}: done");
        simCluster.Coverage.Count("done", observer.Losses == losses ? kind : $"{kind}, across a loss");
        return true;
    }

    /// <summary>Runs a command, and deals with any operation that it leaves unfinished.</summary>
    /// <inheritdoc cref="TryAsync"/>
    public Task<bool> TryCommandAsync(string kind, string details, string[] volumes, Func<Task> command) =>
        TryCommandAsync(kind, details, volumes, NowUs, command);

    /// <inheritdoc cref="TryCommandAsync(string, string, string[], Func{Task})"/>
    public async Task<bool> TryCommandAsync(
        string kind,
        string details,
        string[] volumes,
        long sinceUs,
        Func<Task> command
    )
    {
        bool hasSucceeded = await TryAsync(kind, details, volumes, sinceUs, command);
        await EndOperationsAsync();
        return hasSucceeded;
    }

    /// <summary>Waits until the operations of this family have ended, and helps those that need a person.</summary>
    private async Task EndOperationsAsync()
    {
        OperationRecord? operation = FindOperation();
        while (operation is not null)
        {
            LastOperation = $"the wait for operation {operation.Id} ({operation.Kind}, {operation.Phase})";
            if (operation.IsHalted && !HasUnacknowledgedLoss)
            {
                await HelpAsync(operation);
            }

            await Administrator.DelayAsync(PollIntervalUs);
            operation = FindOperation();
        }
    }

    /// <summary>Starts a restore again, resumes a shrink or a flatten, and cancels whatever copies data.</summary>
    private async Task HelpAsync(OperationRecord operation)
    {
        CatalogVolume volume = FindVolume(operation)!;
        VolumeJob job = volume.Record.Job;
        if (job.Kind == VolumeJobKind.Restore)
        {
            string name = volume.Record.Name;
            await TryAsync("restore again", $"{volume.Pool}/{name}", [name], NowUs, () =>
                OpenPool(volume.Pool).Snapshots.RestoreAsync(name, $"{job.Snapshot}")
            );
            return;
        }

        bool canResume = job.Kind is VolumeJobKind.Shrink or VolumeJobKind.Flatten;
        OperationCommand command = canResume ? new() { Resume = operation.Id } : new() { Cancel = operation.Id };
        await TryAsync($"{command.ActionCase} {operation.Kind}", $"{operation.Id}", volumes: [], NowUs, () =>
            CatalogClient.For(Administrator.Client).Operations.SendAsync(command, CancellationToken.None)
        );
    }

    private OperationRecord? FindOperation() => simCluster.Monitor.State.Operations.Active.FirstOrDefault(IsOwn);

    private CatalogVolume? FindVolume(OperationRecord operation) =>
        observer.Catalog.Find(OperationTable.GetKey(operation.Request.Volume));

    private bool IsOwn(OperationRecord operation)
    {
        CatalogVolume? volume = FindVolume(operation);
        return volume is not null && CatalogObserver.GetName(volume).StartsWith(_prefix, StringComparison.Ordinal);
    }
}
