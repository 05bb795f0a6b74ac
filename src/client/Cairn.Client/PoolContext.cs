using System.Runtime.CompilerServices;
using Cairn.Client.Objecter;
using Cairn.Maps;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>
/// The context for reading and writing objects in one namespace of a pool. Instances are lightweight and thread-safe.
/// </summary>
/// <remarks>
/// A write completes when it is on stable storage on every acting OSD. Do not modify a buffer until the returned task
/// completes. After a timeout or cancellation, the write may still be applied, but only with the buffer's original
/// content. Reusing the buffer is then safe, although it can cause a reconnection. Operations on one object are applied
/// in call order, whether or not each call is awaited. Operations on the data of a striped object fail with
/// <see cref="StripedFileException"/>, because they would see only its first stripe unit.
/// </remarks>
public sealed partial class PoolContext : IPoolContext
{
    private readonly OsdObjecter _objecter;
    private readonly PoolHandle _pool;
    private readonly Func<PendingOp, string> _describe;
    private readonly IMonitorCommandClient? _monitors;
    private readonly ulong _snapshot;

    /// <param name="monitors">
    /// The connection to the monitors. If null, operations that need them are unavailable.
    /// </param>
    internal PoolContext(
        OsdObjecter objecter,
        PoolHandle pool,
        string nspace,
        IMonitorCommandClient? monitors = null,
        ulong snapshot = ObjectId.Head
    )
    {
        _objecter = objecter;
        _monitors = monitors;
        _snapshot = snapshot;
        _pool = pool;
        Namespace = nspace;
        _describe = op => DescribeObject(op.Object!.Name);
    }

    internal TimeProvider Time => _objecter.Time;

    internal OsdObjecter Objecter => _objecter;

    /// <inheritdoc/>
    public long PoolId => _pool.Id;

    /// <inheritdoc/>
    public string PoolName => _pool.Name;

    /// <inheritdoc/>
    public string Namespace { get; }

    /// <inheritdoc cref="IPoolContext.WithNamespace"/>
    public PoolContext WithNamespace(string nspace)
    {
        ArgumentNullException.ThrowIfNull(nspace);
        return new(_objecter, _pool, nspace, _monitors, _snapshot);
    }

    /// <inheritdoc/>
    public IStripedObject GetStripedObject(string name) => new StripedObject(this, name);

    IPoolContext IPoolContext.WithNamespace(string nspace) => WithNamespace(nspace);

    /// <inheritdoc/>
    public Task<ObjectVersion> CreateAsync(
        string name,
        bool exclusive,
        CancellationToken cancellationToken = default
    ) => ModifyAsync(name, new CreateOp(exclusive), cancellationToken);

    /// <inheritdoc/>
    public Task<ObjectVersion> WriteAsync(
        string name,
        long offset,
        ReadOnlyMemory<byte> data,
        CancellationToken cancellationToken = default
    ) => ModifyAsync(name, new WriteOp(ObjectOperation.RequireNonNegative(offset), data), cancellationToken);

    /// <inheritdoc/>
    public Task<ObjectVersion> WriteFullAsync(
        string name,
        ReadOnlyMemory<byte> data,
        CancellationToken cancellationToken = default
    ) => ModifyAsync(name, new WriteFullOp(data), cancellationToken);

    /// <inheritdoc/>
    public Task<ObjectVersion> AppendAsync(
        string name,
        ReadOnlyMemory<byte> data,
        CancellationToken cancellationToken = default
    ) => ModifyAsync(name, new AppendOp(data), cancellationToken);

    /// <inheritdoc/>
    public Task<ObjectVersion> TruncateAsync(string name, long size, CancellationToken cancellationToken = default) =>
        ModifyAsync(name, new TruncateOp(ObjectOperation.RequireNonNegative(size)), cancellationToken);

    /// <inheritdoc/>
    public Task<ObjectVersion> ZeroAsync(
        string name,
        long offset,
        long length,
        CancellationToken cancellationToken = default
    ) =>
        ModifyAsync(
            name,
            new ZeroOp(ObjectOperation.RequireNonNegative(offset), ObjectOperation.RequireNonNegative(length)),
            cancellationToken
        );

    /// <inheritdoc/>
    public Task<ObjectVersion> RemoveAsync(string name, CancellationToken cancellationToken = default) =>
        ModifyAsync(name, new RemoveOp(), cancellationToken);

    /// <inheritdoc/>
    public async Task<byte[]> ReadAsync(
        string name,
        long offset = 0,
        long? length = null,
        CancellationToken cancellationToken = default
    )
    {
        using OpResponse response = await SubmitAsync(
                name,
                [ObjectOperation.CreateReadStep(offset, length)],
                cancellationToken
            )
            .NoContext();
        return response.Reply.Results[0].Data.ToArray();
    }

    /// <inheritdoc/>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public async ValueTask<int> ReadAsync(
        string name,
        long offset,
        Memory<byte> destination,
        CancellationToken cancellationToken = default
    )
    {
        using OpResponse response = await SubmitAsync(
                name,
                [ObjectOperation.CreateReadStep(offset, destination.Length)],
                cancellationToken
            )
            .NoContext();
        ReadOnlyMemory<byte> data = response.Reply.Results[0].Data;
        data.CopyTo(destination);
        return data.Length;
    }

    /// <inheritdoc/>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public async ValueTask<ReadBuffer> ReadBufferAsync(
        string name,
        long offset = 0,
        long? length = null,
        CancellationToken cancellationToken = default
    )
    {
        OpResponse response = await SubmitAsync(
                name,
                [ObjectOperation.CreateReadStep(offset, length)],
                cancellationToken
            )
            .NoContext();
        return new ReadBuffer(response.Payload, response.Reply.Results[0].Data);
    }

    /// <summary>Like <see cref="ReadBufferAsync"/>, but only if the object passes the check.</summary>
    /// <exception cref="ConditionFailedException">The check failed.</exception>
    internal async ValueTask<ReadBuffer> ReadWithGuardAsync(
        string name,
        ObjectOp check,
        long offset,
        long length,
        CancellationToken cancellationToken
    )
    {
        OpResponse response = await SubmitAsync(
                name,
                [check, ObjectOperation.CreateReadStep(offset, length)],
                cancellationToken
            )
            .NoContext();
        return new ReadBuffer(response.Payload, response.Reply.Results[1].Data);
    }

    /// <inheritdoc/>
    public async Task<ObjectInfo> StatAsync(string name, CancellationToken cancellationToken = default)
    {
        using OpResponse response = await SubmitAsync(name, [new StatOp()], cancellationToken).NoContext();
        return response.Reply.Results[0].Stat is { } stat
            ? new ObjectInfo(stat)
            : throw new CairnException(
                CairnStatus.IoError,
                $"{DescribeObject(name)}: the OSD's stat reply contained no metadata"
            );
    }

    /// <inheritdoc/>
    public async Task<OperationResult> OperateAsync(
        string name,
        ObjectOperation operation,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentNullException.ThrowIfNull(operation);
        // Copy the steps: they may be sent later, after the caller has added more for another call.
        OsdOpReply reply = await ApplyAsync(name, [.. operation.Steps], cancellationToken).NoContext();
        return new OperationResult(new(reply.Version), [.. reply.Results.Select(static r => new StepOutput(r))]);
    }

    /// <summary>Applies steps and returns the OSD's raw reply, with its data copied.</summary>
    internal async Task<OsdOpReply> ApplyAsync(
        string name,
        IReadOnlyList<ObjectOp> steps,
        CancellationToken cancellationToken
    )
    {
        using OpResponse response = await SubmitAsync(name, steps, cancellationToken).NoContext();
        return response.Reply with { Results = [.. response.Reply.Results.Select(CopyResult)] };
    }

    private async Task<ObjectVersion> ModifyAsync(string name, ObjectOp step, CancellationToken cancellationToken)
    {
        using OpResponse response = await SubmitAsync(name, [step], cancellationToken).NoContext();
        return new(response.Reply.Version);
    }

    private ValueTask<OpResponse> SubmitAsync(
        string name,
        IReadOnlyList<ObjectOp> steps,
        CancellationToken cancellationToken
    )
    {
        ObjectNameValidator.Validate(Namespace, name);
        if (RequestLimits.Validate(steps) is { } fault)
        {
            throw StatusExceptionFactory.Create(fault.Status, DescribeObject(name), fault.Message);
        }

        if (_snapshot != ObjectId.Head)
        {
            RequireReadOnly(steps);
        }

        ObjectId target = new(PoolId, Namespace, name, _snapshot);
        return _objecter.SubmitAsync(_pool, target, steps, _describe, cancellationToken, StartEpoch);
    }

    private string DescribeObject(string name) =>
        $"object '{name}' in pool '{PoolName}'{(Namespace.Length == 0 ? "" : $", namespace '{Namespace}'")}"
        + (Snapshot is { } at ? $", snapshot {at}" : "");

    /// <summary>Copies a result out of the buffer that is about to be recycled.</summary>
    private static StepResult CopyResult(StepResult result) =>
        result with
        {
            Data = result.Data.ToArray(),
            Values =
            [
                .. result.Values.Select(v => new KeyValuePair<string, ReadOnlyMemory<byte>>(v.Key, v.Value.ToArray())),
            ],
        };
}
