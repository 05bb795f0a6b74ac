using Cairn.Client;
using Cairn.Maps.Volumes;
using Cairn.Nbd.Devices;
using Cairn.Nbd.Serving;
using Cairn.Volumes;

namespace Cairn.Nbd.Tests.Devices;

/// <summary>A cluster with one volume.</summary>
internal sealed class FakeDeviceVolumeProvider(Volume volume) : IDeviceVolumeProvider
{
    private readonly TaskCompletionSource _closing = new(TaskCreationOptions.RunContinuationsAsynchronously);

    /// <summary>A description of the other lock owner, or null if there is none.</summary>
    public string? LockConflict { get; set; }

    public VolumeHandle[] OtherWriters { get; set; } = [];

    /// <summary>The error with which acquiring the lock fails, or null if it succeeds.</summary>
    public CairnException? Outage { get; set; }

    /// <summary>Whether the volume has been removed.</summary>
    public bool IsRemoved { get; set; }

    /// <summary>Completes when the cluster has acknowledged the release of the lock.</summary>
    public Task ReleaseGate { get; set; } = Task.CompletedTask;

    /// <summary>Completes when the release of the lock is requested.</summary>
    public Task Closing => _closing.Task;

    public int CloseCount { get; private set; }

    public Task<Export> OpenAsync(string name, CancellationToken cancellationToken) =>
        Task.FromResult(new Export(volume));

    public Task<Export> OpenAsync(DeviceBackendId backend, CancellationToken cancellationToken)
    {
        Assert.Equal((volume.Info.PoolId, volume.Info.Id, volume.Info.SnapshotId), backend.Key);
        if (IsRemoved)
        {
            throw new VolumeNotFoundException("there is no such volume");
        }

        return Task.FromResult(new Export(volume));
    }

    public async Task CloseAsync(Export export)
    {
        _closing.TrySetResult();
        await ReleaseGate;
        CloseCount++;
    }

    public Task<string?> AcquireLockOrGetConflictAsync(Export export, bool force, CancellationToken cancellationToken)
    {
        if (force)
        {
            LockConflict = null;
        }

        return Outage is { } outage ? Task.FromException<string?>(outage) : Task.FromResult(LockConflict);
    }

    public Task<VolumeHandle[]> ListOtherWritersAsync(Export export, CancellationToken cancellationToken) =>
        Task.FromResult(OtherWriters);

    public Task<string?> ReacquireLockOrGetConflictAsync(Export export, CancellationToken cancellationToken) =>
        AcquireLockOrGetConflictAsync(export, force: false, cancellationToken);
}
