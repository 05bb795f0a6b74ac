using Cairn.Maps.Wire;
using Cairn.Messaging;
using Cairn.Volumes;

namespace Cairn.Nbd.Serving;

/// <summary>
/// A volume as one guest has it open. Once a write is acknowledged on one of the guest's connections, it is visible on
/// all others.
/// </summary>
internal sealed class Export(Volume volume, GuestId guest)
{
    public Volume Volume => volume;

    public GuestId Guest => guest;

    /// <summary>The POOL/NAME that the guest has asked for. It is empty for a device, or if a recovery has lost it.</summary>
    public string Name { get; init; } = "";

    /// <summary>The number of connections that use the export. Only <see cref="GuestTable"/> changes it.</summary>
    public int Connections { get; set; }

    /// <summary>
    /// When the guest's connection was interrupted, or null if the guest has returned since. Unless it is a known
    /// process, only a write proves that, because a tool that inspects its volume has the same identity.
    /// </summary>
    public long? AbsentSince { get; set; }

    /// <summary>Identifies the current wait for the guest to reconnect. Null if the server is not waiting.</summary>
    public object? Wait { get; set; }

    /// <summary>The wait reason that was last logged.</summary>
    public string? LoggedWaitReason { get; set; }

    /// <summary>Whether the guest has lost the lock, but can still read.</summary>
    public bool IsFenced => volume.RequiredHandle is { IsFenced: true, Error: null };

    /// <summary>Whether the export belongs to this guest. A client that uses another name is another guest.</summary>
    public bool Serves(GuestId other, string name) => guest.Equals(other) && (Name == name || Name.Length == 0);

    /// <summary>Acquires the volume's lock for the guest. Await this before a connection's first write.</summary>
    /// <exception cref="VolumeLockException">The guest is not allowed to write.</exception>
    public async Task AdmitWriterAsync()
    {
        await volume.AcquireLockAsync().NoContext();
        AbsentSince = null;
    }

    /// <summary>Records that a connection which was admitted as a writer earlier is writing again.</summary>
    public void RecordWrite()
    {
        if (AbsentSince is not null && volume.ExclusiveLock.IsOwner)
        {
            AbsentSince = null;
        }
    }

    /// <summary>Updates the volume's size and the validity of its handle, if the monitors can be reached.</summary>
    public async Task TryRefreshAsync() =>
        await volume.RefreshAsync().NoContext(ConfigureAwaitOptions.SuppressThrowing);
}
