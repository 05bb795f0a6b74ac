namespace Cairn.Nbd.Devices.Freezing;

/// <summary>Freezes the file systems on attached volumes. Calls may block for a long time.</summary>
internal interface IFreezer
{
    /// <summary>Flushes and freezes all file systems on these devices, for at most ten seconds.</summary>
    /// <exception cref="AttachException">A device does not belong to Cairn, or has no mounted file system.</exception>
    /// <exception cref="IOException">A file system cannot be frozen. The others are thawed again.</exception>
    IFrozenFileSystems Freeze(IReadOnlyList<int> devices);
}

/// <summary>File systems that are frozen. Disposal thaws them.</summary>
internal interface IFrozenFileSystems : IDisposable
{
    IReadOnlyList<string> MountPoints { get; }

    /// <summary>Thaws the file systems.</summary>
    /// <returns>Whether all of them are known to have stayed frozen until now.</returns>
    bool Thaw();
}
