using System.Collections.Immutable;
using Cairn.Maps.Namespaces;

namespace Cairn.Maps.Volumes;

/// <summary>
/// The most recent changes that readers of a volume must learn about, such as its removal or a restore. Every read
/// carries the epoch in which the monitors last confirmed its handle, and OSDs reject it if the volume has been fenced
/// since. A stale handle therefore never reads a missing object as zeros, and the map needs no entry for each volume or
/// for each reader.
/// </summary>
/// <param name="Floor">
/// The fences up to this epoch have been dropped, so an older read of any volume is rejected.
/// </param>
/// <param name="Entries">Oldest first.</param>
public sealed record VolumeFences(Epoch Floor, ImmutableArray<(Epoch Epoch, NamespaceId Id)> Entries)
{
    /// <summary>
    /// Handles are confirmed every two seconds, so the floor rarely overtakes one. That would only cost a round trip.
    /// </summary>
    private const int MaxEntries = 256;

    public static VolumeFences Empty { get; } = new(Epoch.None, []);

    /// <summary>No read that started in this epoch or later is fenced.</summary>
    public Epoch Newest => Entries.IsEmpty ? Floor : Entries[^1].Epoch;

    /// <summary>
    /// Whether a read must be rejected because its volume was fenced (for example, removed or restored) after the epoch
    /// in which the read started.
    /// </summary>
    public bool IsFenced(long pool, string ns, Epoch startedIn)
    {
        if (!VolumeNamespace.IsVolume(ns))
        {
            return false;
        }

        // The fences up to the floor have been dropped, so a read that is older may have missed one.
        if (startedIn < Floor)
        {
            return true;
        }

        foreach ((Epoch epoch, NamespaceId id) in Entries)
        {
            if (epoch > startedIn && id.Pool == pool && id.Name == ns)
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>Adds a fence. If the list is full, the floor rises to the oldest entry, which is dropped.</summary>
    public VolumeFences Add(Epoch epoch, NamespaceId id)
    {
        Epoch floor = Entries.Length >= MaxEntries ? Entries[0].Epoch : Floor;
        var entries = Entries.Append((Epoch: epoch, Id: id));
        return new VolumeFences(floor, [.. entries.Where(entry => entry.Epoch > floor)]);
    }

    /// <summary>Applies the field of an incremental, or decodes that of a full map.</summary>
    internal static VolumeFences? Apply(VolumeFences? old, Wire.VolumeFenceList? wire)
    {
        if (wire is null)
        {
            return old;
        }

        var floor = new Epoch(wire.Floor);
        var kept = (old ?? Empty).Entries.Where(entry => entry.Epoch > floor);
        var added = wire.Fences.Select(static f => (new Epoch(f.Epoch), new NamespaceId(f.Pool, f.Name)));
        return new VolumeFences(floor, [.. kept, .. added]);
    }

    /// <summary>Encodes the floor and the entries that are newer than an epoch.</summary>
    internal Wire.VolumeFenceList ToWire(Epoch after)
    {
        var wire = new Wire.VolumeFenceList { Floor = Floor.Value };
        foreach ((Epoch epoch, NamespaceId id) in Entries)
        {
            if (epoch > after)
            {
                var fence = new Wire.VolumeFence
                {
                    Epoch = epoch.Value,
                    Pool = id.Pool,
                    Name = id.Name,
                };
                wire.Fences.Add(fence);
            }
        }

        return wire;
    }
}
