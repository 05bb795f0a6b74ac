using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Network;
using Google.Protobuf;

namespace Cairn.Simulation.Volumes;

/// <summary>
/// An independent model of the catalog. It follows the commands that the monitors accept, in log order, and checks that
/// they were right to accept them. From the product's state, it takes only the IDs and names of the snapshots that the
/// monitors create.
/// </summary>
internal sealed class CatalogModel
{
    /// <summary>
    /// A process that has been running and connected for this long has sent a heartbeat, and has registered its
    /// handles.
    /// </summary>
    private const long RecoveryUs = 12_000_000;

    private const long PollIntervalUs = 500_000;
    private const int ViolationsMax = 5;

    private readonly SimCluster _simCluster;
    private readonly HashSet<ByteString> _applied = [];
    private readonly Dictionary<ClientProcess, long> _disturbedUs = [];
    private long _clock;
    private long _tag;

    public CatalogModel(SimCluster simCluster)
    {
        _simCluster = simCluster;
        simCluster.Monitor.Committed += OnCommitted;
        simCluster.Monitor.Recovered += OnRecovered;
        PollProcesses();
    }

    /// <summary>Reports each command that has changed a volume or a lock, with its sender.</summary>
    public event Action<ClientProcess, VolumeHistory>? Changed;

    public List<VolumeHistory> Volumes { get; } = [];

    public List<Violation> Violations { get; } = [];

    /// <summary>The file that each process is importing.</summary>
    public Dictionary<ClientProcess, ImageFile> Inputs { get; } = [];

    /// <summary>The number of reads, writes and administrators' commands.</summary>
    public int Operations { get; set; }

    private long NowUs => _simCluster.Events.NowUs;

    /// <summary>Returns a new time. Unlike the simulated time, it orders all events.</summary>
    public long Tick() => ++_clock;

    public long NextTag() => _tag = (_tag % byte.MaxValue) + 1;

    public void Report(string property, string text)
    {
        if (Violations.Count < ViolationsMax)
        {
            _simCluster.Trace($"VIOLATED {property}: {text}");
            Violations.Add(
                new Violation(property, string.Create(CultureInfo.InvariantCulture, $"at {NowUs / 1e6:F3} s, {text}"))
            );
        }
    }

    public IEnumerable<HandleModel> GetHandles(ClientProcess process) =>
        Volumes.SelectMany(static v => v.Handles).Where(h => h.Process == process);

    /// <summary>
    /// Records that a command has returned, after which the handles that it has invalidated or displaced must fail.
    /// </summary>
    public void Complete(ClientProcess process)
    {
        long now = Tick();
        foreach (HandleModel handle in Volumes.SelectMany(static v => v.Handles))
        {
            handle.FailsFrom = handle.Invalidated?.By == process ? Math.Min(handle.FailsFrom, now) : handle.FailsFrom;
            handle.WritesFailFrom =
                handle.Displaced?.By == process ? Math.Min(handle.WritesFailFrom, now) : handle.WritesFailFrom;
        }
    }

    private static SnapshotModel FindSnapshot(VolumeHistory volume, string label) =>
        volume.Snapshots.Last(s => s.Name == label || s.Id.ToString(CultureInfo.InvariantCulture) == label);

    /// <summary>
    /// Returns the handles that have acquired the lock and have not been displaced. They may have been closed since.
    /// </summary>
    private static HandleModel[] GetOwners(VolumeHistory volume) =>
        [.. volume.Handles.Where(static h => h is { Period: < int.MaxValue, Displaced: null })];

    private VolumeHistory Find(VolumeTarget target) =>
        Volumes.Single(v =>
            v.Pool == target.Pool && (target.Id.Length > 0 ? v.Id == target.Id : v.Name == target.Name && !v.IsRemoved)
        );

    private ClientProcess FindProcess(ulong id) => _simCluster.Clients.First(c => c.Client.Id == id);

    private void PollProcesses()
    {
        SimNetwork network = _simCluster.Network;
        foreach (ClientProcess process in _simCluster.Clients.Where(static c => c.IsRunning))
        {
            if (
                process.IsFrozen
                || !_simCluster.Monitor.HasLeader
                || network.IsBlocked(process.Address, Address.Monitor)
                || network.IsBlocked(Address.Monitor, process.Address)
            )
            {
                _disturbedUs[process] = NowUs;
                foreach (HandleModel handle in GetHandles(process).Where(static h => h.IsForgotten))
                {
                    handle.HasExpired = true;
                }
            }
        }

        _simCluster.Events.Schedule(PollIntervalUs, PollProcesses);
    }

    private bool IsUndisturbed(ClientProcess process) =>
        process is { IsRunning: true, IsFrozen: false }
        && NowUs - _disturbedUs.GetValueOrDefault(process, -RecoveryUs) > RecoveryUs;

    /// <summary>Whether the monitors must regard the handle as open.</summary>
    private bool MustCount(HandleModel handle) =>
        handle.IsInUse
        && (
            handle.DroppedUs is not { } droppedUs
            || (
                NowUs - droppedUs > RecoveryUs
                && IsUndisturbed(handle.Process)
                && !(handle.HasExpired && handle.Snapshot is not null)
            )
        );

    /// <summary>The handles of undisturbed processes count at once, because the monitors must wait for them.</summary>
    private void OnRecovered()
    {
        foreach (HandleModel handle in Volumes.SelectMany(static v => v.Handles))
        {
            handle.DroppedUs = Math.Max(handle.DroppedUs ?? long.MinValue, NowUs - RecoveryUs);
            handle.HasExpired |= handle.OwnsSnapshot;
            handle.IsForgotten = true;
        }
    }

    private void OnCommitted(Change change, ChangeResult result, Func<MonitorState> getState)
    {
        if (result.Status != CommandStatus.Ok || (change.Command is { } sent && !_applied.Add(sent.Id)))
        {
            return;
        }

        if (change.Command?.Volume is { } command)
        {
            ClientProcess process = FindProcess(command.Client.Id);
            VolumeHistory volume = command.Create is null
                ? Find(command.Volumes[0])
                : Create(process, command, result.Volume!.Id);
            _simCluster.Trace(
                $"model {_clock}: client.{process.Number} {command.ActionCase} {command.BeginJob?.Kind} {volume} @{command.Snapshot} "
                    + $"handle {command.Handle}{(command.Force ? " force" : "")} in e{result.Epoch}"
            );
            Apply(process, command, volume, result.Volume?.Snapshot ?? 0, getState);
            if (command.BreakLock is not null)
            {
                _simCluster.Takeovers.OnBroken(
                    new NamespaceId(volume.Pool, VolumeNamespace.GetName(volume.Id)),
                    new Epoch(result.Epoch)
                );
            }

            Changed?.Invoke(process, volume);
        }
        else if (change.Command?.NamespaceAcquire is { } acquire)
        {
            Acquire(acquire, new Epoch(result.Epoch));
        }
        else if (change.HandlesExpired is { } expired)
        {
            Expire(FindProcess(expired.Client), expired.JobsOnly);
        }
        else if (change.SnapshotsDue is not null)
        {
            MonitorState state = getState();
            Volumes.ForEach(v => AddNewSnapshot(v, state, isScheduled: true));
        }
    }

    private void Apply(
        ClientProcess process,
        VolumeCommand command,
        VolumeHistory volume,
        ulong snapshot,
        Func<MonitorState> getState
    )
    {
        HandleModel[] own = [.. GetHandles(process).Where(h => h.Number == command.Handle)];
        switch (command)
        {
            case { Update: { } update }:
                volume.Name = update.HasName ? update.Name : volume.Name;
                volume.Size = update.HasSize ? Blocks.Count((long)update.Size) : volume.Size;
                volume.HasStrictLock = update.HasStrictLock ? update.StrictLock : volume.HasStrictLock;
                volume.HadStrictLock |= volume.HasStrictLock;
                break;
            case { Remove: not null }:
                Remove(process, volume, command.Force);
                break;
            case { Undelete.NewName: var name }:
                (volume.IsRemoved, volume.Name) = (false, name.Length > 0 ? name : volume.Name);
                break;
            case { Open.HasOpenedVersion: true }:
                Array.ForEach(own, static h => (h.DroppedUs, h.IsForgotten) = (null, false));
                DropPredecessors(process, volume, command.Open.Endpoint);
                break;
            case { Open: { } open }:
                SnapshotModel? opened = command.Snapshot.Length > 0 ? FindSnapshot(volume, command.Snapshot) : null;
                RequireWhole(opened is null ? volume : null, "opened");
                DropPredecessors(process, volume, open.Endpoint);
                volume.Handles.Add(
                    new(process, command.Handle, volume, opened, NowUs)
                    {
                        IsWritable = open.Writable,
                        Endpoint = open.Endpoint,
                    }
                );
                break;
            case { Close: not null }:
                Array.ForEach(own, static h => h.IsInUse = false);
                break;
            case { BreakLock.Host: var host }:
                BreakLock(process, volume, host);
                break;
            case { BeginJob: not null }:
                BeginJob(process, command, volume, getState);
                break;
            case { FinishJob.Kind: var kind }:
                FinishJob(volume, kind, snapshot);
                Array.ForEach(own, static h => h.IsInUse &= !h.RunsJob);
                break;
            case { SnapshotCreate: not null }:
                CreateSnapshots(process, command, snapshot);
                break;
            case { SnapshotCommit.Name: var name }:
                Array.ForEach(own, h => (h.IsInUse, h.Snapshot!.IsPermanent, h.Snapshot.Name) = (false, true, name));
                break;
            case { SnapshotRemove: { } remove }:
                foreach (SnapshotModel removed in remove.Snapshots.Select(label => FindSnapshot(volume, label)))
                {
                    Invalidate(process, volume, h => h.Snapshot == removed, command.Force);
                    removed.IsRemoved = true;
                }

                break;
        }
    }

    /// <summary>
    /// Only one server listens at an endpoint, so the monitors presume that the others there are dead.
    /// </summary>
    private void DropPredecessors(ClientProcess process, VolumeHistory volume, string endpoint) =>
        volume
            .Handles.FindAll(h => endpoint.Length > 0 && h.Endpoint == endpoint && h.Process != process)
            .ForEach(h => h.DroppedUs = NowUs);

    private VolumeHistory Create(ClientProcess process, VolumeCommand command, string id)
    {
        (VolumeTarget target, VolumeBeginJob? import) = (command.Volumes[0], command.Create.Import);
        if (Volumes.Find(v => v.Pool == target.Pool && v.Name == target.Name && !v.IsRemoved) is { } old)
        {
            if (import is null || old is not { IsHalfDone: true, Undo: null })
            {
                Report("only an unfinished import is replaced", $"client.{process.Number} has replaced {old}");
            }

            Remove(process, old, command.Force);
        }

        SnapshotModel? parent = command.Volumes is [_, var source]
            ? FindSnapshot(Find(source), command.Snapshot)
            : null;
        VolumeHistory volume = new(target.Pool, id, target.Name) { Parent = parent };
        volume.Replace(Tick(), parent?.Size ?? Blocks.Count((long)command.Create.Size), parent);
        Volumes.Add(volume);
        if (import is not null)
        {
            (volume.IsHalfDone, volume.Import) = (true, (Inputs[process], null, import.NewSnapshot));
            AddJobHandle(process, command, volume);
        }

        return volume;
    }

    private void Remove(ClientProcess process, VolumeHistory volume, bool isForced)
    {
        Invalidate(process, volume, static _ => true, isForced);
        volume.IsRemoved = true;
        volume.Handles.ForEach(static h => h.WasInTrash = true);
    }

    private void BeginJob(
        ClientProcess process,
        VolumeCommand command,
        VolumeHistory volume,
        Func<MonitorState> getState
    )
    {
        VolumeBeginJob job = command.BeginJob;
        SnapshotModel? named = command.Snapshot.Length > 0 ? FindSnapshot(volume, command.Snapshot) : null;
        RequireWhole(job.Kind == VolumeJobKind.Restore ? null : volume, $"given a {job.Kind} job");
        if (job.Kind != VolumeJobKind.Flatten)
        {
            Invalidate(process, volume, static h => h.Snapshot is null, command.Force);
        }

        if (job.Kind is VolumeJobKind.Restore or VolumeJobKind.ImportDiff && !volume.IsHalfDone)
        {
            (volume.Undo, volume.IsHalfDone) = (AddNewSnapshot(volume, getState()), true);
        }

        if (job.Kind == VolumeJobKind.Restore)
        {
            SnapshotModel target = named ?? volume.Undo!;
            (volume.Import, volume.IsFlattened) = (null, false);
            volume.Replace(Tick(), target.Size, target);
        }
        else if (job.Kind == VolumeJobKind.ImportDiff)
        {
            volume.Import = (Inputs[process], named, job.NewSnapshot);
        }
        else if (job.Kind == VolumeJobKind.Shrink)
        {
            int size = (int)Math.Min((ulong)volume.Size, job.Size / Blocks.Bytes);
            volume.Replace(Tick(), size, first: size);
        }

        AddJobHandle(process, command, volume);
    }

    private void FinishJob(VolumeHistory volume, VolumeJobKind kind, ulong newSnapshot)
    {
        if (kind is VolumeJobKind.Flatten or VolumeJobKind.Shrink)
        {
            volume.IsFlattened |= kind == VolumeJobKind.Flatten;
            return;
        }

        volume.IsHalfDone = false;
        if (volume.Import is var (image, origin, name))
        {
            volume.Replace(Tick(), image.Size, origin, image);
            if (name.Length > 0)
            {
                _ = new SnapshotModel(volume, newSnapshot, Tick(), []) { Name = name, IsPermanent = true };
            }
        }

        volume.Import = null;
    }

    private void AddJobHandle(ClientProcess process, VolumeCommand command, VolumeHistory volume) =>
        volume.Handles.Add(
            new HandleModel(process, command.Handle, volume, null, NowUs)
            {
                IsWritable = true,
                RunsJob = true,
                IsInUse = true,
            }
        );

    private void CreateSnapshots(ClientProcess process, VolumeCommand command, ulong id)
    {
        List<SnapshotModel> group = [];
        long now = Tick();
        foreach (VolumeHistory volume in command.Volumes.Select(Find))
        {
            RequireWhole(volume, "snapshotted");
            volume.Handles.Add(
                new HandleModel(process, command.Handle, volume, new SnapshotModel(volume, id, now, group), NowUs)
                {
                    OwnsSnapshot = true,
                    // The removal of one volume makes the handle of a group invalid for all.
                    IsInUse = command.Volumes.Count == 1,
                }
            );
        }
    }

    /// <summary>Adds the snapshot that the monitors have just created, if any.</summary>
    private SnapshotModel? AddNewSnapshot(VolumeHistory volume, MonitorState state, bool isScheduled = false)
    {
        ulong id = state.Map!.GetSnapshots(volume.Pool, VolumeNamespace.GetName(volume.Id)).Newest;
        if (id <= (volume.Snapshots.LastOrDefault()?.Id ?? 0))
        {
            return null;
        }

        RequireWhole(volume, "snapshotted by the monitors");
        _simCluster.Trace($"model {_clock}: the monitors created snapshot {id} of {volume}");
        string name = state.Volumes.Find(new(volume.Pool, volume.Id))!.GetSnapshot(id).Name;
        return new SnapshotModel(volume, id, Tick(), []) { Name = name, IsScheduled = isScheduled };
    }

    private void RequireWhole(VolumeHistory? volume, string verb)
    {
        if (volume is { IsHalfDone: true })
        {
            Report("a half-done volume is not used", $"{volume} was {verb} in the middle of an import or a restore");
        }
    }

    private void Invalidate(
        ClientProcess process,
        VolumeHistory volume,
        Func<HandleModel, bool> predicate,
        bool isForced
    )
    {
        foreach (HandleModel handle in volume.Handles.Where(h => h.Invalidated is null && predicate(h)))
        {
            if (!isForced && MustCount(handle) && handle.Process != process)
            {
                Report(
                    "an open volume is not destroyed without force",
                    $"client.{process.Number} has invalidated {handle}"
                );
            }

            _simCluster.Coverage.Count(
                "volume",
                handle.IsInUse ? "open handle invalidated" : "closed handle invalidated"
            );
            handle.Invalidated = (Tick(), volume.Period, process);
        }
    }

    private void BreakLock(ClientProcess process, VolumeHistory volume, string host)
    {
        if (host.Length > 0)
        {
            Invalidate(
                process,
                volume,
                h => (h.Snapshot is null || h.OwnsSnapshot) && h.Process.HostName == host,
                isForced: true
            );
            return;
        }

        // The owners are presumed dead, so their processes count again only after their next heartbeat.
        HandleModel[] owners = GetOwners(volume);
        volume
            .Handles.FindAll(h => h.IsWritable && owners.Any(o => o.Process == h.Process))
            .ForEach(h => h.DroppedUs = NowUs);
        volume.LockBreaks++;
        Displace(process, owners);
    }

    private void Displace(ClientProcess process, IEnumerable<HandleModel> owners)
    {
        foreach (HandleModel owner in owners)
        {
            owner.Displaced = (Tick(), NowUs, process);
            _simCluster.Coverage.Count(
                "path",
                owner is { IsInUse: true, Invalidated: null } ? "volume taken over" : "volume locked again"
            );
        }
    }

    private void Acquire(NamespaceAcquire acquire, Epoch epoch)
    {
        ClientProcess process = FindProcess(acquire.Incarnation);
        VolumeHistory volume = Volumes.Single(v => VolumeNamespace.GetName(v.Id) == acquire.Namespace);
        HandleModel handle = volume.Handles.Last(h => h.Process == process && h.IsWritable);
        _simCluster.Takeovers.OnAccepted(
            new NamespaceId(acquire.Pool, acquire.Namespace),
            new Epoch(acquire.SeenEpoch),
            epoch
        );
        _simCluster.Trace($"model {_clock}: {handle} has the lock in e{epoch.Value}, period {volume.Period + 1}");
        if (handle.Invalidated is not null || handle.HasWritten)
        {
            Report("a handle that was invalidated or displaced does not acquire the lock", $"{handle} has acquired it");
        }

        // The acquisition is repeated if its reply was lost.
        (handle.Period, handle.IsShared) = (int.MaxValue, acquire.Shared);
        ILookup<bool, HandleModel> owners = GetOwners(volume)
            .ToLookup(h => h.IsShared && handle.IsShared && h.Endpoint != handle.Endpoint);
        (HandleModel[] joined, HandleModel[] displaced) = ([.. owners[true]], [.. owners[false]]);
        if (
            volume.HasStrictLock
            && displaced.FirstOrDefault(h =>
                h is { Invalidated: null, RunsJob: false } && MustCount(h) && h.Process.HostName != process.HostName
            )
                is { } holder
        )
        {
            Report("a strict lock is not taken over", $"{handle} has taken it from {holder}");
        }

        if (joined.Any(static h => h is { IsInUse: true, Invalidated: null }))
        {
            _simCluster.Coverage.Count("volume", "shared writer joined");
        }

        Displace(process, displaced);
        (handle.Period, handle.Displaced, handle.WritesFailFrom) = (++volume.Period, null, BlockVersion.Never);
        handle.OldestPeriod = joined.Select(static h => h.Period).Append(handle.Period).Min();
        Changed?.Invoke(process, volume);
    }

    private void Expire(ClientProcess process, bool jobsOnly)
    {
        _simCluster.Trace(
            $"model {_clock}: the {(jobsOnly ? "jobs" : "handles")} of client.{process.Number} have expired"
        );
        foreach (
            HandleModel handle in GetHandles(process).Where(h => h is { Invalidated: null } && (h.RunsJob || !jobsOnly))
        )
        {
            if (handle.IsInUse && handle.DroppedUs is null && IsUndisturbed(process))
            {
                Report("the handle of a live process does not expire", $"{handle} has expired");
            }

            _simCluster.Coverage.Count(
                "volume",
                $"handle of a {(process.IsRunning ? "live" : "dead")} process expired"
            );
            (handle.DroppedUs, handle.HasExpired) = (NowUs, true);
        }
    }
}
