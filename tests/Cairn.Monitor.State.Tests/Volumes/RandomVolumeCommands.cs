using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Maps.Wire;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Tests.Volumes;

/// <summary>
/// Sends volume commands that are plausible enough to succeed often, from several processes that may die at any time.
/// </summary>
internal sealed class RandomVolumeCommands(CatalogWorld world, Random random)
{
    private static readonly string[] Paths = ["a", "b", "c", "gold/a", "gold/b"];
    private static readonly string[] Snapshots = ["s", "t", "u"];

    public void Step()
    {
        string path = Pick(Paths);
        string snapshot = Pick(Snapshots);

        // For a command that cannot be forced, this value selects one of two variants.
        bool force = random.Next(2) == 0;
        int process = random.Next(1, 4);
        Caller by = new((ulong)process, $"host{process}");
        switch (random.Next(66))
        {
            case 0 or 1:
                world.Create(path, by);
                break;
            case 2 or 3:
                world.Clone(Pick(Paths), snapshot, path, by);
                break;
            case 4 or 5 or 6:
                world.Snapshot(path, snapshot, by);
                break;
            case 7:
                world.RemoveSnapshot(path, snapshot, by);
                break;
            case 8:
                world.Update(path, new VolumeUpdate { Name = Pick(Paths[..3]) }, by);
                break;
            case 9:
                world.Update(path, force ? CreateResize() : CreateLabelUpdate(snapshot), by);
                break;
            case 10:
                world.Open(path, by, writable: force, SometimesUse(snapshot));
                break;
            case 11:
                world.Remove(path, by, force, retentionMs: (ulong)random.Next(3) * 30_000);
                break;
            case 12:
                world.Run(path, force ? new() { Undelete = new() } : new() { Purge = new() }, by);
                break;
            case 13 or 14:
                world.Begin(path, (VolumeJobKind)random.Next(2, 6), snapshot, by, force);
                break;
            case 15:
                Import(path, snapshot, by);
                break;
            case 16:
                world.Schedule(path, force ? "10s=2" : null, by);
                break;
            case 17:
                world.Run(path, new() { BreakLock = new VolumeBreakLock { Host = force ? "host1" : "" } }, by);
                break;
            case 18:
                VolumeCommand command = force
                    ? new() { SnapshotCreate = new() }
                    : new() { MarkDiffBase = new(), Snapshot = snapshot };
                world.Run(path, command, by);
                break;
            case 19:
                world.Advance(random.Next(1, 9));
                break;
            case >= 20 and <= 23:
                UseHandle();
                break;
            case 24:
                VolumeCommand removal = new()
                {
                    RemoveDeferred = new() { RetentionMs = 0 },
                    Force = force,
                };
                world.Run(path, removal, by);
                break;
            case 25:
                world.Run(path, new() { SnapshotRemoveDeferred = new() { Snapshots = { snapshot } } }, by);
                break;
            case 26 or 27:
                CloneLiveVolume(Pick(Paths), path, by);
                break;
            case >= 28 and <= 31:
                ChangePublication(path, $"node{process}", isPublished: random.Next(2) == 0, isShared: force);
                break;
            case 32:
                SetRole(path, (VolumeMirrorRole)random.Next(6), force, by);
                break;
            case >= 33 and <= 40:
                Serve(path, random.Next(8) == 0 ? snapshot : "", by);
                break;
            case >= 41 and <= 53:
                UseHandle();
                break;
            case 54:
                CloseGuests(force ? GetExportName(path) : "", by);
                break;
            case 55:
                world.Expire(by);
                break;
            case >= 56 and <= 61:
                UseOperation(by);
                break;
            default:
                MoveToOtherPool(path, by);
                break;
        }
    }

    private string SometimesUse(string snapshot) => random.Next(3) == 0 ? snapshot : "";

    private VolumeUpdate CreateResize() => new() { Size = CatalogWorld.Size * (ulong)random.Next(1, 9) };

    private VolumeUpdate CreateLabelUpdate(string label) =>
        new()
        {
            StrictLock = random.Next(2) == 0,
            Labels =
            {
                new Option { Name = label, Value = "" },
            },
        };

    private void Import(string path, string snapshot, Caller by)
    {
        VolumeCommand command = new()
        {
            Create = new()
            {
                Size = CatalogWorld.Size,
                Import = new() { NewSnapshot = snapshot },
            },
        };
        world.Run(path, command, by);
    }

    private void MoveToOtherPool(string path, Caller by)
    {
        string poolPrefix = path.Contains('/') ? "" : "gold/";
        world.Move(path, poolPrefix + Pick(Paths[..3]), by, steps: random.Next(1, 9));
    }

    private void UseOperation(Caller by)
    {
        OperationRecord[] active = [.. world.World.State.Operations.Active.Where(static o => o.HasJob)];
        if (active.Length == 0)
        {
            return;
        }

        OperationRecord operation = Pick(active);
        if (random.Next(4) == 0)
        {
            world.Operate(new() { Cancel = operation.Id }, by);
        }
        else if (operation.IsHalted)
        {
            world.Operate(new() { Resume = operation.Id }, by);
        }
        else if (operation.Phase == OperationPhase.Queued)
        {
            OperationReply? claimed = world.Operate(new() { Claim = operation.CurrentAttempt }, by).OperationReply;
            VolumeTarget volume = new() { Pool = operation.Request.Volume.Pool, Id = operation.Request.Volume.Id };
            world.Run(
                new()
                {
                    Volumes = { volume },
                    Attempt = claimed?.Attempt,
                    ContinueJob = new(),
                },
                by
            );
        }
        else
        {
            OperationUpdate update = new()
            {
                Attempt = operation.CurrentAttempt,
                Checkpoint = new() { Sequence = (ulong)random.Next(3), Offset = 4096 },
                Phase = Pick(Enum.GetValues<OperationPhase>()),
            };
            world.Operate(new() { Update = update }, new Caller(operation.Runner.Id, operation.Runner.Host));
        }
    }

    private void CloneLiveVolume(string parent, string path, Caller by)
    {
        VolumeCommand snapshot = new() { SnapshotCreate = new() };
        world.Run(parent, snapshot, by);

        VolumeCommand clone = new()
        {
            Volumes = { CatalogWorld.GetTarget(parent) },
            Handle = snapshot.Handle,
            Provision = new() { Create = new() },
        };
        world.Run(path, clone, by);
    }

    private void ChangePublication(string path, string host, bool isPublished, bool isShared)
    {
        string entity = world.AddClient(host, "profile volume-host").Entity;
        ulong version = world.Run(path, new() { Describe = new() }).Volume?.Volumes[0].Record.Version ?? 0;
        VolumeCommand command = new();
        if (isPublished)
        {
            command.Publish = new()
            {
                Entity = entity,
                Shared = isShared,
                ReadOnly = random.Next(2) == 0,
                ExcludesWriters = random.Next(4) == 0,
                Version = version,
            };
        }
        else
        {
            command.Unpublish = new() { Entity = entity, Version = version };
        }

        world.Run(path, command);
    }

    private void SetRole(string path, VolumeMirrorRole role, bool force, Caller by)
    {
        ulong version = world.Run(path, new() { Describe = new() }).Volume?.Volumes[0].Record.Mirror?.Version ?? 0;
        VolumeMirrorState mirror = new()
        {
            Id = new('a', 32),
            Role = role,
            Version = version,
        };
        VolumeCommand command = new()
        {
            SetMirror = new() { Mirror = mirror },
            Force = force,
        };
        world.Run(path, command, by);
    }

    private static string GetExportName(string path) => path.Contains('/') ? path : $"vms/{path}";

    private GuestId CreateGuest() =>
        new()
        {
            Kind = Pick([GuestKind.Process, GuestKind.Named, GuestKind.Unnamed, GuestKind.Device]),
            Endpoint = Pick(["here", "there"]),
            Name = "guest",
            Remote = random.Next(3) == 0,
        };

    /// <summary>Opens a volume for a guest, which often asks for the lock at once.</summary>
    private void Serve(string path, string snapshot, Caller by)
    {
        GuestId guest = CreateGuest();
        VolumeOpen open = new()
        {
            Guest = guest,
            Writable = random.Next(6) > 0,
            Shared = random.Next(5) == 0,
            Resuming = random.Next(5) == 0,
            ExportName = guest.Kind == GuestKind.Device ? "" : GetExportName(path),
        };
        bool isOpen = world.Run(path, new() { Open = open, Snapshot = snapshot }, by).Code is null;
        if (isOpen && random.Next(3) > 0)
        {
            LockIntent intent = Pick([LockIntent.TakeOver, LockIntent.Succeed]);
            world.Acquire(world[path].Key, world[path].Attachments[^1], intent);
        }
    }

    /// <summary>Does what a new server does with the guests of its predecessor that no longer run.</summary>
    private void CloseGuests(string exportName, Caller by)
    {
        VolumeFindGuests query = new() { Guest = CreateGuest(), ExportName = exportName };
        foreach (GuestAttachment found in CatalogWorld.Ok(world.Run(new() { FindGuests = query }, by)).Guests)
        {
            VolumeClose close = new() { Guest = found.Attachment.Guest };
            world.Run(new() { Volumes = { found.Volume }, Close = close }, by);
        }
    }

    private static Attachment[] GetHandles(CatalogVolume volume) =>
        [.. volume.Attachments.Where(static a => a.Publication is null)];

    private void UseHandle()
    {
        CatalogVolume[] open =
        [
            .. world
                .Catalog.Pools.Values.SelectMany(static p => p.Volumes.Values)
                .Where(static v => GetHandles(v).Length > 0),
        ];
        if (open.Length == 0)
        {
            return;
        }

        CatalogVolume volume = Pick(open);
        Attachment handle = Pick(GetHandles(volume));
        if (handle.Unattended)
        {
            VolumeOpen again = new()
            {
                OpenedVersion = handle.OpenedVersion,
                Writable = handle.Writable,
                RunsJob = handle.RunsJob,
                Guest = handle.Guest,
                ExportName = handle.ExportName,
            };
            world.RunAs(volume.Key, handle, new() { Open = again });
            return;
        }

        if (handle.RunsJob && volume.Record.Job is not null)
        {
            world.Finish(volume);
            return;
        }

        if (handle.Writable && random.Next(3) > 0)
        {
            world.Acquire(volume.Key, handle, Pick(Enum.GetValues<LockIntent>()));
            return;
        }

        VolumeClose close = new() { KeepsGuest = random.Next(2) == 0 };
        world.RunAs(volume.Key, handle, new() { Close = close });
    }

    private T Pick<T>(T[] items) => items[random.Next(items.Length)];
}
