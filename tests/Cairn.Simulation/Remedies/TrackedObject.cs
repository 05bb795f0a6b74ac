using Cairn.Maps;
using Cairn.Objects;

namespace Cairn.Simulation.Remedies;

/// <summary>An object that the client overwrites, one write at a time, and what has become of its last write.</summary>
internal sealed class TrackedObject(ObjectId id, PgId pg)
{
    public ObjectId Id => id;

    public PgId Pg => pg;

    /// <summary>The version of the last write that was acknowledged.</summary>
    public Eversion Version { get; private set; }

    public long AcknowledgedUs { get; private set; }

    /// <summary>The content of the last write that was acknowledged, and of those that have been sent since.</summary>
    public List<byte[]> ValidContents { get; } = [];

    public bool IsBeingWritten { get; set; }

    /// <summary>Whether the acknowledged version can no longer be put together from the disks.</summary>
    public bool IsLost { get; set; }

    /// <summary>Whether the administrator has given up disks without which the acknowledged version is lost.</summary>
    public bool IsGivenUp { get; set; }

    public void OnAcknowledged(Eversion version, byte[] content, long nowUs)
    {
        AcknowledgedUs = nowUs;
        Version = version;
        ValidContents.Clear();
        ValidContents.Add(content);
    }
}
