using Cairn.Maps.Wire;

namespace Cairn.Maps.Volumes;

public sealed partial class Attachment
{
    /// <summary>
    /// How long a confirmation allows a process to answer reads from its own knowledge, without asking an OSD. Clients
    /// and monitors of all releases must agree on it, because a forced change waits exactly this long for the processes
    /// that it evicts.
    /// </summary>
    public const long LeaseMs = 5_000;

    /// <summary>The generation of a writer that keeps the lock, but must claim it again before it can write.</summary>
    public const uint SuspendedGeneration = uint.MaxValue;

    public bool IsWriter => Mode == AttachmentMode.Write;

    public bool IsSuspended => Generation == SuspendedGeneration;

    public bool IsIncoming => Mode == AttachmentMode.Incoming;

    public bool IsRevoked => Revocation.Length > 0;

    public bool IsDevice => Guest?.Kind == GuestKind.Device;

    /// <summary>Whether this is a device whose user may have cached data that is no longer on the volume.</summary>
    public bool IsStaleDevice => IsDevice && (IsRevoked || Fenced);

    public bool IsNbdClient => Guest is not null && !IsDevice;

    /// <summary>Whether the holder is a guest that looks the same to its server after it has been restarted.</summary>
    public bool HidesRestarts => Guest?.Kind is GuestKind.Named or GuestKind.Unnamed;

    /// <summary>The origins are not compared, because a record can have lost its origin to a later one.</summary>
    public bool HasSameGuest(Attachment other) =>
        Guest is not null
        && other.Guest is not null
        && Guest.Kind == other.Guest.Kind
        && Guest.Endpoint == other.Guest.Endpoint
        && Guest.Name == other.Guest.Name
        && Guest.Remote == other.Guest.Remote
        && MayHaveSameExportName(other);

    /// <summary>Whether the holder may be the other's guest, which has since changed its address or its server.</summary>
    public bool MayHaveBecome(Attachment other)
    {
        GuestId? guest = other.Guest;
        bool hasSameOrigin = guest is not null && guest.Origin.Length > 0 && guest.Origin == Guest?.Origin;
        return hasSameOrigin && !Equals(Guest, guest) && MayHaveSameExportName(other);
    }

    public bool HasSameProcess(Attachment other) => Entity == other.Entity && Client.Id == other.Client.Id;

    /// <summary>
    /// Whether another attachment of the same guest stands for a second connection that is open now. The connections of
    /// an unnamed guest may belong to different programs, which must not share the exclusive lock.
    /// </summary>
    public bool IsSeparateConnectionFrom(Attachment other)
    {
        bool isExclusive = Writable && !Shared;
        return Guest?.Kind == GuestKind.Unnamed && isExclusive && !other.Unattended && HasSameProcess(other);
    }

    /// <summary>
    /// A client always reconnects by the name that it has opened, so another name means another guest. A record that was
    /// rebuilt after a monitor recovery may lack its name.
    /// </summary>
    public bool MayHaveSameExportName(Attachment other) =>
        ExportName == other.ExportName || ExportName.Length == 0 || other.ExportName.Length == 0;
}
