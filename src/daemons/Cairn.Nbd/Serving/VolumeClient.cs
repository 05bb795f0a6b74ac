using Cairn.Volumes;

namespace Cairn.Nbd.Serving;

/// <summary>A client that uses a volume through one connection.</summary>
/// <param name="findStartTime">
/// See <see cref="StartTime"/>. It is expensive, so it is called at most once, and only if needed.
/// </param>
/// <param name="peer">The process of a local client, or the entity and the address of a TCP client.</param>
internal sealed class VolumeClient(Volume volume, Func<TimeSpan?> findStartTime, string peer = "")
{
    private readonly Lazy<TimeSpan?> _startTime = new(findStartTime);

    public Volume Volume => volume;

    /// <summary>The identity of the volume. Its ID is unique only within its pool.</summary>
    public (long Pool, string Id) VolumeId => volume.Info.Identity;

    /// <summary>
    /// Whether another writer has displaced the client. After a forced change, it may open the volume again instead.
    /// </summary>
    public bool IsDisplaced => volume.Lost.IsCompleted && volume.Handle?.Error is null;

    /// <summary>The start time of the client's process, or null if it is unknown.</summary>
    public TimeSpan? StartTime => _startTime.Value;

    /// <summary>
    /// The record of a local process and the registry that holds it. Null if the client's process cannot be identified.
    /// </summary>
    public (ReconnectRegistry Registry, ExportBinding Binding)? Record { get; set; }

    /// <summary>
    /// Whether an <see cref="IdleClientProxy"/> stands for the process. A proxy notices its exit only after a delay.
    /// </summary>
    public bool IsProxy { get; set; }

    /// <summary>What is known about the client's earlier writes.</summary>
    public ClientRole Role => Record?.Binding.Role ?? ClientRole.Unknown;

    /// <summary>
    /// The same for all connections of a client. Remote clients that share an address and a certificate count as one.
    /// </summary>
    public string Identity => $"{StartTime} {peer}";

    public void AdvanceRole(ClientRole role) => Record?.Registry.AdvanceRole(Record.Value.Binding, role);
}
