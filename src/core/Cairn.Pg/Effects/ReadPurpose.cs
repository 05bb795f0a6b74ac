namespace Cairn.Pg.Effects;

/// <summary>Says for whom data is read. The shell shares the disk between these purposes by weight.</summary>
public enum ReadPurpose
{
    /// <summary>A client waits for it.</summary>
    Client,
    Recovery,

    /// <summary>As <see cref="Recovery"/>. The core keeps nothing of what is lent to it.</summary>
    RecoveryParts,
    Scrub,
}
