using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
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
        (string path, string snapshot, bool force) = (Pick(Paths), Pick(Snapshots), random.Next(2) == 0);
        int process = random.Next(1, 4);
        Caller by = new((ulong)process, $"host{process}");
        VolumeUpdate label = new()
        {
            StrictLock = force,
            Labels =
            {
                new Maps.Wire.Option { Name = snapshot, Value = force ? "x" : "" },
            },
        };
        _ = random.Next(37) switch
        {
            0 or 1 => world.Create(path, by),
            2 or 3 => world.Clone(Pick(Paths), snapshot, path, by),
            4 or 5 or 6 => world.Snapshot(path, snapshot, by),
            7 => world.RemoveSnapshot(path, snapshot, by),
            8 => world.Update(path, new VolumeUpdate { Name = Pick(Paths[..3]) }, by),
            9 => world.Update(
                path,
                force ? new VolumeUpdate { Size = CatalogWorld.Size * (ulong)random.Next(1, 9) } : label,
                by
            ),
            10 => world.Open(path, by, writable: force, random.Next(3) == 0 ? snapshot : ""),
            11 => world.Remove(path, by, force, retentionMs: (ulong)random.Next(3) * 30_000),
            12 => world.Run(
                path,
                force ? new() { Undelete = new VolumeUndelete() } : new() { Purge = new VolumePurge() },
                by
            ),
            13 or 14 => world.Begin(path, (VolumeJobKind)random.Next(2, 6), snapshot, by, force),
            15 => world.Run(
                path,
                new()
                {
                    Create = new()
                    {
                        Size = CatalogWorld.Size,
                        Import = new() { NewSnapshot = snapshot },
                    },
                },
                by
            ),
            16 => world.Schedule(path, force ? "10s=2" : null, by),
            17 => world.Run(path, new() { BreakLock = new VolumeBreakLock { Host = force ? "host1" : "" } }, by),
            18 => world.Run(
                path,
                force ? new() { SnapshotCreate = new() } : new() { MarkDiffBase = new(), Snapshot = snapshot },
                by
            ),
            19 => AdvanceTime(),
            24 => world.Run(
                path,
                new()
                {
                    RemoveDeferred = new() { RetentionMs = 0 },
                    Force = force,
                },
                by
            ),
            25 => world.Run(path, new() { SnapshotRemoveDeferred = new() { Snapshots = { snapshot } } }, by),
            26 or 27 => CloneLiveVolume(Pick(Paths), path, by),
            32 => SetRole(path, (VolumeMirrorRole)random.Next(6), force, by),
            > 32 => world.Move(
                path,
                (path.Contains('/') ? "" : "gold/") + Pick(Paths[..3]),
                by,
                steps: random.Next(1, 9)
            ),
            >= 28 => ChangePublication(path, $"node{process}", isPublished: random.Next(2) == 0, isShared: force),
            _ => UseHandle(),
        };
    }

    private object CloneLiveVolume(string parent, string path, Caller by)
    {
        VolumeCommand snapshot = new() { SnapshotCreate = new() };
        world.Run(parent, snapshot, by);
        VolumeProvision provision = new() { Create = new() };
        return world.Run(
            path,
            new()
            {
                Volumes = { CatalogWorld.GetTarget(parent) },
                Handle = snapshot.Handle,
                Provision = provision,
            },
            by
        );
    }

    private object ChangePublication(string path, string host, bool isPublished, bool isShared)
    {
        string entity = world.AddClient(host, "profile volume-host").Entity;
        ulong version = world.Run(path, new() { Describe = new() }).Volume?.Volumes[0].Record.Version ?? 0;
        return world.Run(
            path,
            isPublished
                ? new()
                {
                    Publish = new()
                    {
                        Entity = entity,
                        Shared = isShared,
                        Version = version,
                    },
                }
                : new()
                {
                    Unpublish = new() { Entity = entity, Version = version },
                }
        );
    }

    private object SetRole(string path, VolumeMirrorRole role, bool force, Caller by)
    {
        ulong version = world.Run(path, new() { Describe = new() }).Volume?.Volumes[0].Record.Mirror?.Version ?? 0;
        VolumeMirrorState mirror = new()
        {
            Id = new('a', 32),
            Role = role,
            Version = version,
        };
        return world.Run(
            path,
            new()
            {
                SetMirror = new() { Mirror = mirror },
                Force = force,
            },
            by
        );
    }

    private object AdvanceTime()
    {
        world.Advance(random.Next(1, 9));
        return this;
    }

    private object UseHandle()
    {
        CatalogVolume[] open =
        [
            .. world
                .Catalog.Pools.Values.SelectMany(static p => p.Volumes.Values)
                .Where(static v => v.LiveHandles.Any()),
        ];
        if (open.Length == 0)
        {
            return this;
        }

        CatalogVolume volume = Pick(open);
        VolumeHandle handle = Pick([.. volume.LiveHandles]);
        Caller owner = new(handle.Client.Id, handle.Client.Host);
        VolumeTarget target = new() { Pool = volume.Pool, Id = volume.Record.Id };
        return handle.RunsJob && volume.Record.Job is not null ? world.Finish(volume)
            : handle.Writable && random.Next(2) == 0 ? world.Acquire(volume.Key, owner, handle.OpenedVersion)
            : world.Run(
                new()
                {
                    Volumes = { target },
                    Handle = handle.Number,
                    Close = new VolumeClose(),
                },
                owner
            );
    }

    private T Pick<T>(T[] items) => items[random.Next(items.Length)];
}
