using System.Globalization;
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
using Cairn.Volumes.Writing;
using Google.Protobuf;
using VolumeAction = Cairn.Maps.Volumes.VolumeCommand.ActionOneofCase;

namespace Cairn.Simulation.Volumes;

/// <summary>
/// An independent model of the catalog. It follows the commands that the monitors accept, in log order, and checks that
/// they were right to accept them. From the product's state, it takes only the IDs and names of the snapshots that the
/// monitors create, and the volume and the current attempt of each operation.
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

    /// <summary>The IDs of the commands that the model has applied.</summary>
    private readonly HashSet<ByteString> _applied = [];

    /// <summary>When each process was last found frozen, or unable to reach a leading monitor.</summary>
    private readonly Dictionary<ClientProcess, long> _disturbedUs = [];

    /// <summary>
    /// The earliest time at which each process can have begun to wait for the PGs to enforce a fence.
    /// </summary>
    private readonly Dictionary<ClientProcess, long> _barrierStartsUs = [];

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

    private IEnumerable<HandleModel> AllHandles => Volumes.SelectMany(static v => v.Handles);

    /// <summary>Returns a new time. Unlike the simulated time, it orders all events.</summary>
    public long Tick() => ++_clock;

    /// <summary>Returns the tag for the next block that is written. See <see cref="Blocks"/>.</summary>
    public long NextTag()
    {
        _tag = (_tag % byte.MaxValue) + 1;
        return _tag;
    }

    public void Report(string property, string text)
    {
        if (Violations.Count >= ViolationsMax)
        {
            return;
        }

        _simCluster.Trace($"VIOLATED {property}: {text}");
        string timedText = string.Create(CultureInfo.InvariantCulture, $"at {NowUs / 1e6:F3} s, {text}");
        Violations.Add(new Violation(property, timedText));
    }

    public IEnumerable<HandleModel> GetHandles(ClientProcess process) => AllHandles.Where(h => h.Process == process);

    /// <summary>
    /// Records that a command has returned, after which the handles that it has invalidated or displaced must fail.
    /// </summary>
    public void Complete(ClientProcess process)
    {
        long now = Tick();
        foreach (HandleModel handle in AllHandles)
        {
            if (handle.Invalidated?.By == process)
            {
                handle.FailsFrom = Math.Min(handle.FailsFrom, now);
            }

            if (handle.Displaced?.By == process)
            {
                handle.WritesFailFrom = Math.Min(handle.WritesFailFrom, now);
            }
        }
    }

    /// <summary>
    /// Whether a process whose fence has just returned may have given up on a PG. That PG then has to enforce the fence
    /// only before it serves the next holder, which the periods of reads and writes check.
    /// </summary>
    public bool MayHaveTimedOut(ClientProcess process) =>
        NowUs - _barrierStartsUs[process] >= ObjectBitmap.QueryTimeout.TotalMicroseconds;

    /// <param name="label">The snapshot's name, or its ID in decimal.</param>
    private static SnapshotModel FindSnapshot(VolumeHistory volume, string label) =>
        volume.Snapshots.Last(s => s.Name == label || s.Id.ToString(CultureInfo.InvariantCulture) == label);

    /// <returns>The snapshot that the command refers to, or null if it refers to none.</returns>
    private static SnapshotModel? FindNamedSnapshot(VolumeHistory volume, VolumeCommand command) =>
        command.Snapshot.Length > 0 ? FindSnapshot(volume, command.Snapshot) : null;

    private static List<HandleModel> GetOwners(VolumeHistory volume) => volume.Handles.FindAll(static h => h.OwnsLock);

    private static bool IsLiveWithName(VolumeHistory volume, VolumeTarget target) =>
        volume.Pool == target.Pool && volume.Name == target.Name && !volume.IsRemoved;

    private VolumeHistory Find(VolumeTarget target)
    {
        if (target.Id.Length > 0)
        {
            return Volumes.Single(v => v.Pool == target.Pool && v.Id == target.Id);
        }

        return Volumes.Single(v => IsLiveWithName(v, target));
    }

    private ClientProcess FindProcess(ulong id) => _simCluster.Clients.First(c => c.Client.Id == id);

    /// <summary>
    /// Returns the handles that the command refers to. A group snapshot has one for each of its volumes.
    /// </summary>
    private List<HandleModel> FindHandles(ClientProcess process, VolumeCommand command) =>
        [.. GetHandles(process).Where(h => h.Number == command.Handle)];

    /// <summary>Records which processes cannot send heartbeats at the moment, and schedules the next poll.</summary>
    private void PollProcesses()
    {
        foreach (ClientProcess process in _simCluster.Clients.Where(static c => c.IsRunning))
        {
            if (CanSendHeartbeats(process))
            {
                continue;
            }

            _disturbedUs[process] = NowUs;
            foreach (HandleModel handle in GetHandles(process).Where(static h => h.IsForgotten))
            {
                handle.HasExpired = true;
            }
        }

        _simCluster.Events.Schedule(PollIntervalUs, PollProcesses);
    }

    private bool CanSendHeartbeats(ClientProcess process)
    {
        if (process.IsFrozen || !_simCluster.Monitor.HasLeader)
        {
            return false;
        }

        SimNetwork network = _simCluster.Network;
        return !network.IsBlocked(process.Address, Address.Monitor)
            && !network.IsBlocked(Address.Monitor, process.Address);
    }

    /// <summary>Whether the process has been able to send heartbeats for at least <see cref="RecoveryUs"/>.</summary>
    private bool IsUndisturbed(ClientProcess process)
    {
        if (!process.IsRunning || process.IsFrozen)
        {
            return false;
        }

        long disturbedUs = _disturbedUs.GetValueOrDefault(process, -RecoveryUs);
        return NowUs - disturbedUs > RecoveryUs;
    }

    /// <summary>Whether the monitors must regard the handle as open.</summary>
    private bool MustCount(HandleModel handle)
    {
        if (!handle.IsInUse)
        {
            return false;
        }

        if (handle.DroppedUs is null)
        {
            return true;
        }

        bool mustHaveRegisteredAgain = NowUs - handle.DroppedUs.Value > RecoveryUs && IsUndisturbed(handle.Process);
        return mustHaveRegisteredAgain && !handle.MayHaveLostSnapshot && !handle.MayBeMistakenForFenced;
    }

    /// <summary>
    /// Records that recovered monitors have forgotten all handles. The handles of undisturbed processes count at once,
    /// because the monitors must wait for them.
    /// </summary>
    private void OnRecovered()
    {
        foreach (HandleModel handle in AllHandles)
        {
            handle.DroppedUs = Math.Max(handle.DroppedUs ?? long.MinValue, NowUs - RecoveryUs);
            handle.HasExpired |= handle.OwnsSnapshot;
            handle.IsForgotten = true;
        }

        Close(AllHandles.Where(static h => h.RunsJob));
    }

    private void OnCommitted(Change change, ChangeResult result, Func<MonitorState> getState)
    {
        if (result.Status != CommandStatus.Ok)
        {
            return;
        }

        Command? command = change.Command;
        if (command is not null)
        {
            bool isNew = _applied.Add(command.Id);
            if (!isNew)
            {
                return;
            }
        }

        if (command?.Volume is not null)
        {
            OnVolumeCommand(command.Volume, result, getState);
        }
        else if (command?.Operation is not null)
        {
            OnOperationCommand(command.Operation, getState);
        }
        else if (change.HandlesExpired is not null)
        {
            Expire(FindProcess(change.HandlesExpired.Client), change.HandlesExpired.JobsOnly);
        }
        else if (change.SnapshotsDue is not null)
        {
            MonitorState state = getState();
            foreach (VolumeHistory volume in Volumes)
            {
                AddNewSnapshot(volume, state, isScheduled: true);
            }
        }

        CloseHandlesOfEndedAttempts(getState);
    }

    private void CloseHandlesOfEndedAttempts(Func<MonitorState> getState)
    {
        MonitorState? state = null;
        foreach (HandleModel handle in AllHandles.Where(static h => h.IsInUse && h.Attempt is not null))
        {
            state ??= getState();
            handle.IsInUse = state.Operations.Find(handle.Attempt!.Id)?.Attempt == handle.Attempt.Number;
        }
    }

    /// <summary>Canceling or aborting removes a new volume, and gives any other its previous content.</summary>
    private void OnOperationCommand(OperationCommand command, Func<MonitorState> getState)
    {
        ulong undone = command.Update?.Phase == OperationPhase.Aborted ? command.Update.Attempt.Id : command.Cancel;
        if (undone == 0)
        {
            return;
        }

        OperationRecord operation = getState().Operations.Records[undone];
        VolumeHistory volume = Volumes.Single(v => v.Id == operation.Request.Volume.Id);
        if (!operation.HasJob || volume.IsRemoved || !volume.IsHalfDone)
        {
            return;
        }

        _simCluster.Trace($"model {_clock}: the {operation.Kind} of {volume} is undone");
        if (volume.Undo is null)
        {
            Remove(FindProcess(command.Process.Id), volume, isForced: true);
        }
        else
        {
            Restore(volume, volume.Undo);
        }
    }

    private void Restore(VolumeHistory volume, SnapshotModel snapshot)
    {
        volume.Import = null;
        volume.IsFlattened = false;
        volume.Replace(Tick(), snapshot.Size, snapshot);
    }

    private void OnVolumeCommand(VolumeCommand command, ChangeResult result, Func<MonitorState> getState)
    {
        ClientProcess process = FindProcess(command.Client.Id);
        VolumeHistory volume = command.Create is null
            ? Find(command.Volumes[0])
            : Create(process, command, result.Volume!.Id);
        _simCluster.Trace(
            $"model {_clock}: client.{process.Number} {command.ActionCase} {command.BeginJob?.Kind} "
                + $"{volume} @{command.Snapshot} "
                + $"handle {command.Handle}{(command.Force ? " force" : "")} in e{result.Epoch}"
        );

        ulong newSnapshot = result.Volume?.Snapshot ?? 0;
        Apply(process, command, volume, newSnapshot, getState);
        foreach (HandleModel handle in FindHandles(process, command).Where(static h => h.RunsJob))
        {
            handle.Attempt ??= result.Volume?.Attempt ?? command.Attempt;
        }

        if (command.BreakLock is not null || command.Remove is not null)
        {
            long leaseWaitUs = result.Volume?.Evicted > 0 ? Attachment.LeaseMs * 1000 : 0;
            _barrierStartsUs[process] = NowUs + leaseWaitUs;
        }

        Changed?.Invoke(process, volume);
    }

    private void Apply(
        ClientProcess process,
        VolumeCommand command,
        VolumeHistory volume,
        ulong newSnapshot,
        Func<MonitorState> getState
    )
    {
        switch (command.ActionCase)
        {
            case VolumeAction.Update:
                Update(volume, command.Update);
                break;
            case VolumeAction.Remove:
                Remove(process, volume, command.Force);
                break;
            case VolumeAction.Undelete:
                Undelete(volume, command.Undelete.NewName);
                break;
            case VolumeAction.Open when command.Open.HasOpenedVersion:
                RegisterAgain(process, command);
                break;
            case VolumeAction.Open:
                Open(process, command, volume);
                break;
            case VolumeAction.Acquire:
                Acquire(FindHandles(process, command).Single(), command.Acquire.Intent);
                break;
            case VolumeAction.Close:
                Close(FindHandles(process, command));
                break;
            case VolumeAction.BreakLock when command.BreakLock.Host.Length > 0:
                Fence(process, volume, command.BreakLock.Host);
                break;
            case VolumeAction.BreakLock:
                BreakLock(process, volume);
                break;
            case VolumeAction.BeginJob:
                BeginJob(process, command, volume, getState);
                break;
            case VolumeAction.ContinueJob:
                AddJobHandle(process, command, volume);
                break;
            case VolumeAction.FinishJob:
                FinishJob(volume, command.FinishJob.Kind, newSnapshot);
                CountFlattenByWriter(FindHandles(process, command));
                Close(FindHandles(process, command).Where(static h => h.RunsJob));
                break;
            case VolumeAction.SnapshotCreate:
                CreateSnapshots(process, command, newSnapshot);
                break;
            case VolumeAction.SnapshotCommit:
                CommitSnapshots(process, command);
                break;
            case VolumeAction.SnapshotRemove:
                RemoveSnapshots(process, command, volume);
                break;
        }
    }

    private VolumeHistory Create(ClientProcess process, VolumeCommand command, string id)
    {
        VolumeTarget target = command.Volumes[0];
        VolumeBeginJob? import = command.Create.Import;
        VolumeHistory? replaced = Volumes.Find(v => IsLiveWithName(v, target));
        if (replaced is not null)
        {
            bool isUnfinishedImport = replaced.IsHalfDone && replaced.Undo is null;
            if (import is null || !isUnfinishedImport)
            {
                Report("only an unfinished import is replaced", $"client.{process.Number} has replaced {replaced}");
            }

            Remove(process, replaced, command.Force);
        }

        // The command for a clone also names the parent's volume.
        bool isClone = command.Volumes.Count == 2;
        SnapshotModel? parent = isClone ? FindSnapshot(Find(command.Volumes[1]), command.Snapshot) : null;
        int size = parent?.Size ?? Blocks.Count((long)command.Create.Size);
        VolumeHistory volume = new(target.Pool, id, target.Name) { Parent = parent };
        volume.Replace(Tick(), size, parent);
        Volumes.Add(volume);

        if (import is not null)
        {
            BeginImport(process, command, volume);
        }

        return volume;
    }

    private void BeginImport(ClientProcess process, VolumeCommand command, VolumeHistory volume)
    {
        volume.IsHalfDone = true;
        AddJobHandle(process, command, volume);

        OperationVolume? source = command.Operation?.Source;
        if (source is null)
        {
            volume.Import = new VolumeHistory.ImportJob(Inputs[process], Base: null, command.Create.Import.NewSnapshot);
            return;
        }

        // Whichever runner completes a copy, it must equal the snapshot with which it began.
        SnapshotModel snapshot = Volumes.Single(v => v.Id == source.Id).Snapshots.Single(s => s.Id == source.Snapshot);
        volume.Replace(Tick(), snapshot.Size, snapshot);
    }

    private static void Update(VolumeHistory volume, VolumeUpdate update)
    {
        if (update.HasName)
        {
            volume.Name = update.Name;
        }

        if (update.HasSize)
        {
            volume.Size = Blocks.Count((long)update.Size);
        }

        if (update.HasStrictLock)
        {
            volume.HasStrictLock = update.StrictLock;
        }

        volume.HadStrictLock |= volume.HasStrictLock;
    }

    private void Remove(ClientProcess process, VolumeHistory volume, bool isForced)
    {
        Invalidate(process, volume, static _ => true, isForced);
        volume.IsRemoved = true;
    }

    private static void Undelete(VolumeHistory volume, string newName)
    {
        volume.IsRemoved = false;
        if (newName.Length > 0)
        {
            volume.Name = newName;
        }
    }

    private void Open(ClientProcess process, VolumeCommand command, VolumeHistory volume)
    {
        SnapshotModel? snapshot = FindNamedSnapshot(volume, command);
        if (snapshot is null)
        {
            RequireWhole(volume, "opened");
        }

        var handle = new HandleModel(process, command.Handle, volume, snapshot, NowUs)
        {
            IsWritable = command.Open.Writable,
            IsShared = command.Open.Shared,
            Guest = command.Open.Guest,
        };

        // A guest has one attachment, which its new server takes from the previous one.
        foreach (HandleModel predecessor in volume.Handles.Where(handle.HasSameHolder))
        {
            predecessor.DroppedUs = NowUs;
        }

        volume.Handles.Add(handle);
    }

    /// <summary>Records that the monitors know a handle again that its process had opened earlier.</summary>
    private void RegisterAgain(ClientProcess process, VolumeCommand command)
    {
        foreach (HandleModel handle in FindHandles(process, command))
        {
            handle.DroppedUs = null;
            handle.IsForgotten = false;
        }
    }

    private static void Close(IEnumerable<HandleModel> handles)
    {
        foreach (HandleModel handle in handles)
        {
            handle.IsInUse = false;
        }
    }

    private void BeginJob(
        ClientProcess process,
        VolumeCommand command,
        VolumeHistory volume,
        Func<MonitorState> getState
    )
    {
        VolumeBeginJob job = command.BeginJob;
        SnapshotModel? named = FindNamedSnapshot(volume, command);
        if (job.Kind != VolumeJobKind.Restore)
        {
            RequireWhole(volume, $"given a {job.Kind} job");
        }

        if (job.Kind != VolumeJobKind.Flatten)
        {
            Invalidate(process, volume, static h => h.Snapshot is null, command.Force);
        }

        bool canBeUndone = job.Kind is VolumeJobKind.Restore or VolumeJobKind.ImportDiff;
        if (canBeUndone && !volume.IsHalfDone)
        {
            volume.Undo = AddNewSnapshot(volume, getState(), isScheduled: false);
            volume.IsHalfDone = true;
        }

        switch (job.Kind)
        {
            case VolumeJobKind.Restore:
                // A restore that names no snapshot undoes the unfinished job.
                Restore(volume, named ?? volume.Undo!);
                break;
            case VolumeJobKind.ImportDiff:
                volume.Import = new VolumeHistory.ImportJob(Inputs[process], Base: named, job.NewSnapshot);
                break;
            case VolumeJobKind.Shrink:
                int size = (int)Math.Min((ulong)volume.Size, job.Size / Blocks.Bytes);
                volume.Replace(Tick(), size, first: size);
                break;
        }

        AddJobHandle(process, command, volume);
    }

    private void FinishJob(VolumeHistory volume, VolumeJobKind kind, ulong newSnapshot)
    {
        if (kind == VolumeJobKind.Flatten)
        {
            volume.IsFlattened = true;
            return;
        }

        // The model applies a shrink when it begins.
        if (kind == VolumeJobKind.Shrink)
        {
            return;
        }

        volume.IsHalfDone = false;
        VolumeHistory.ImportJob? import = volume.Import;
        if (import is null)
        {
            return;
        }

        volume.Replace(Tick(), import.Image.Size, import.Base, import.Image);
        if (import.NewSnapshot.Length > 0)
        {
            SnapshotModel snapshot = SnapshotModel.AddTo(volume, newSnapshot, Tick(), group: []);
            snapshot.Name = import.NewSnapshot;
            snapshot.IsPermanent = true;
        }

        volume.Import = null;
    }

    /// <summary>Counts the completion of a job through an ordinary handle, which can only be a flatten.</summary>
    private void CountFlattenByWriter(List<HandleModel> finishing)
    {
        if (finishing.Exists(static h => !h.RunsJob))
        {
            _simCluster.Coverage.Count("volume", "clone flattened by its writer");
        }
    }

    private void AddJobHandle(ClientProcess process, VolumeCommand command, VolumeHistory volume)
    {
        var handle = new HandleModel(process, command.Handle, volume, snapshot: null, NowUs)
        {
            IsWritable = true,
            RunsJob = true,
            IsInUse = true,
        };
        volume.Handles.Add(handle);
    }

    private void CreateSnapshots(ClientProcess process, VolumeCommand command, ulong id)
    {
        List<SnapshotModel> group = [];
        long now = Tick();
        foreach (VolumeHistory volume in command.Volumes.Select(Find))
        {
            RequireWhole(volume, "snapshotted");
            SnapshotModel snapshot = SnapshotModel.AddTo(volume, id, now, group);
            var handle = new HandleModel(process, command.Handle, volume, snapshot, NowUs)
            {
                OwnsSnapshot = true,
                // The removal of one volume makes the handle of a group invalid for all.
                IsInUse = command.Volumes.Count == 1,
            };
            volume.Handles.Add(handle);
        }
    }

    /// <summary>Makes the temporary snapshots of the command's handle permanent, and closes the handle.</summary>
    private void CommitSnapshots(ClientProcess process, VolumeCommand command)
    {
        foreach (HandleModel handle in FindHandles(process, command))
        {
            handle.IsInUse = false;
            handle.Snapshot!.IsPermanent = true;
            handle.Snapshot.Name = command.SnapshotCommit.Name;
        }
    }

    private void RemoveSnapshots(ClientProcess process, VolumeCommand command, VolumeHistory volume)
    {
        foreach (string label in command.SnapshotRemove.Snapshots)
        {
            SnapshotModel snapshot = FindSnapshot(volume, label);
            Invalidate(process, volume, h => h.Snapshot == snapshot, command.Force);
            snapshot.IsRemoved = true;
        }
    }

    /// <summary>Adds the snapshot that the monitors have just created, if any.</summary>
    private SnapshotModel? AddNewSnapshot(VolumeHistory volume, MonitorState state, bool isScheduled)
    {
        ulong id = state.Map!.GetSnapshots(volume.Pool, VolumeNamespace.GetName(volume.Id)).Newest;
        ulong newestKnown = volume.Snapshots.LastOrDefault()?.Id ?? 0;
        if (id <= newestKnown)
        {
            return null;
        }

        RequireWhole(volume, "snapshotted by the monitors");
        _simCluster.Trace($"model {_clock}: the monitors created snapshot {id} of {volume}");

        string name = state.Volumes.Find(new(volume.Pool, volume.Id))!.GetSnapshot(id).Name;
        SnapshotModel snapshot = SnapshotModel.AddTo(volume, id, Tick(), group: []);
        snapshot.Name = name;
        snapshot.IsScheduled = isScheduled;
        return snapshot;
    }

    private void RequireWhole(VolumeHistory volume, string verb)
    {
        if (volume.IsHalfDone)
        {
            Report("a half-done volume is not used", $"{volume} was {verb} in the middle of an import or a restore");
        }
    }

    /// <summary>
    /// Invalidates the volume's handles that match the predicate. Without force, none of them may be one that another
    /// process is known to have open.
    /// </summary>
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
            handle.Invalidated = new HandleModel.Invalidation(Tick(), volume.Period, process);
            handle.IsFenced |= handle.OwnsLock;
        }
    }

    /// <summary>Invalidates a host's handles of the volume, except for those that only read a snapshot.</summary>
    private void Fence(ClientProcess process, VolumeHistory volume, string host)
    {
        Invalidate(process, volume, IsFenced, isForced: true);
        foreach (HandleModel handle in volume.Handles)
        {
            handle.PredatesFence = true;
        }

        bool IsFenced(HandleModel handle)
        {
            bool onlyReadsSnapshot = handle.Snapshot is not null && !handle.OwnsSnapshot;
            return !onlyReadsSnapshot && handle.Process.HostName == host;
        }
    }

    private void BreakLock(ClientProcess process, VolumeHistory volume)
    {
        // The owners are presumed dead, so their processes count again only after their next heartbeat.
        List<HandleModel> owners = GetOwners(volume);
        foreach (HandleModel handle in volume.Handles)
        {
            if (owners.Exists(handle.HasSameHolder))
            {
                handle.DroppedUs = NowUs;
            }
        }

        Displace(process, owners, newOwner: null);
    }

    private void Displace(ClientProcess process, IEnumerable<HandleModel> owners, HandleModel? newOwner)
    {
        foreach (HandleModel owner in owners)
        {
            owner.Displaced = new HandleModel.Displacement(Tick(), NowUs, process);
            owner.IsFenced |= newOwner is null || !newOwner.HasSameHolder(owner);
            _simCluster.Coverage.Count("path", owner.IsInUseAndValid ? "volume taken over" : "volume locked again");
        }
    }

    /// <summary>Gives a volume's lock to a handle, which starts a new period unless it was only suspended.</summary>
    private void Acquire(HandleModel handle, LockIntent intent)
    {
        VolumeHistory volume = handle.Volume;
        CheckRightToAcquire(handle);

        List<HandleModel> owners = GetOwners(volume).FindAll(owner => owner != handle);
        List<HandleModel> joined = owners.FindAll(owner => CanShareLock(owner, handle));
        List<HandleModel> displaced = owners.FindAll(owner => !CanShareLock(owner, handle));
        if (volume.HasStrictLock)
        {
            CheckStrictLock(handle, displaced);
        }

        if (joined.Exists(static h => h.IsInUseAndValid))
        {
            _simCluster.Coverage.Count("volume", "shared writer joined");
        }

        if (intent == LockIntent.Borrow)
        {
            // A flatten does not change the content, so the writers must be able to continue afterward.
            displaced.RemoveAll(static owner => !owner.RunsJob);
        }

        Displace(handle.Process, displaced, handle);
        if (handle.OwnsLock)
        {
            return;
        }

        volume.Period++;
        handle.Period = volume.Period;
        handle.Displaced = null;
        handle.IsFenced = false;
        handle.WritesFailFrom = BlockVersion.Never;
        handle.OldestPeriod = joined.Select(static h => h.Period).Append(handle.Period).Min();
        _simCluster.Trace($"model {_clock}: {handle} has the lock ({intent}), period {handle.Period}");
    }

    private void CheckRightToAcquire(HandleModel handle)
    {
        // A process repeats a request whose reply was lost, and the monitors may have forgotten that it was fenced.
        bool mayRepeatFirstRequest = handle.Guest is null && !handle.HasWritten;
        if (handle.Invalidated is not null || (handle.IsHolderFenced && !mayRepeatFirstRequest))
        {
            Report("a handle that was invalidated or displaced does not acquire the lock", $"{handle} has acquired it");
        }
    }

    private static bool CanShareLock(HandleModel a, HandleModel b) =>
        a.IsShared && b.IsShared && a.Process.HostName != b.Process.HostName;

    /// <summary>
    /// Checks that a strict lock has not been taken from another guest that has the volume open.
    /// </summary>
    private void CheckStrictLock(HandleModel newOwner, List<HandleModel> displaced)
    {
        foreach (HandleModel owner in displaced)
        {
            bool isOpenByGuest = owner.Invalidated is null && !owner.RunsJob && MustCount(owner);
            bool isRival = !owner.HasSameHolder(newOwner) && !(owner.IsShared && newOwner.IsShared);
            if (isOpenByGuest && isRival)
            {
                Report("a strict lock is not taken over", $"{newOwner} has taken it from {owner}");
                return;
            }
        }
    }

    private void Expire(ClientProcess process, bool jobsOnly)
    {
        string expired = jobsOnly ? "jobs" : "handles";
        _simCluster.Trace($"model {_clock}: the {expired} of client.{process.Number} have expired");
        foreach (HandleModel handle in GetHandles(process))
        {
            bool isAffected = handle.RunsJob || !jobsOnly;
            if (handle.Invalidated is not null || !isAffected)
            {
                continue;
            }

            if (handle.IsInUse && handle.DroppedUs is null && IsUndisturbed(process))
            {
                Report("the handle of a live process does not expire", $"{handle} has expired");
            }

            string processState = process.IsRunning ? "live" : "dead";
            _simCluster.Coverage.Count("volume", $"handle of a {processState} process expired");
            handle.DroppedUs = NowUs;
            handle.HasExpired = true;
        }
    }
}
