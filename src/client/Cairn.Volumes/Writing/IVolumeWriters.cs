using System.Collections;
using Cairn.Maps;
using Cairn.Maps.Namespaces;

namespace Cairn.Volumes.Writing;

/// <summary>Asks the cluster who may write a volume, and which of its objects exist. Tests implement this without monitors.</summary>
internal interface IVolumeWriters
{
    /// <summary>Describes the other writers, as in "client.host1 on host1 since ...". Null if there are none.</summary>
    string? OtherWriter { get; }

    /// <summary>
    /// Whether this process holds the volume without knowing it. That happens when an attempt to take it failed after the monitors had
    /// granted it, for example because a PG did not answer.
    /// </summary>
    bool IsLeftTaken { get; }

    /// <summary>What the map says of the volume.</summary>
    NamespaceState State { get; }

    /// <summary>
    /// Makes this process the only writer, or one more writer of a shared volume. Once this returns, no write of a former writer can be
    /// applied, wherever it may be waiting.
    /// </summary>
    /// <param name="names">Objects to look for on the way.</param>
    /// <param name="objection">
    /// Returns a reason not to take the volume from its current writers, or null. It may be called more than once. The state that it last
    /// saw still holds when the volume is taken.
    /// </param>
    /// <returns>From which epoch on our writes count, and for each of the objects whether it exists.</returns>
    /// <exception cref="VolumeTakenException">There is a reason not to take the volume.</exception>
    Task<(Epoch Since, BitArray Exist)> TakeAsync(IReadOnlyList<string> names, Func<NamespaceState, string?>? objection);

    /// <summary>Which objects exist.</summary>
    Task<BitArray> FindAsync(IReadOnlyList<string> names);

    /// <summary>
    /// Releases a volume that was taken, even if it has been lost since, so that others can take it unopposed. This is never needed for
    /// safety.
    /// </summary>
    /// <param name="mayReturn">Our clients may come back here and continue to write.</param>
    Task ReleaseAsync(bool mayReturn);

    /// <summary>Completes when another process has taken the volume from this one.</summary>
    Task WhenLostAsync(Epoch since, CancellationToken cancellationToken);

    /// <summary>Forgets a volume that was lost, so that this program can open and take it again.</summary>
    void LetGo();
}
