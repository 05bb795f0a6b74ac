using Cairn.Maps.Volumes;

namespace Cairn.Monitor.State.Volumes;

/// <summary>A client process that has volumes open.</summary>
public readonly record struct VolumeSession(string Entity, ulong Client) : IComparable<VolumeSession>
{
    public static VolumeSession Of(Attachment handle) => new(handle.Entity, handle.Client.Id);

    public int CompareTo(VolumeSession other) =>
        Client != other.Client ? Client.CompareTo(other.Client) : string.CompareOrdinal(Entity, other.Entity);
}
