using System.Runtime.CompilerServices;
using Cairn.Client.Objecter;
using Cairn.Maps;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>A pool, and a namespace in it: where objects are written and read. Light: make as many as needed. Thread-safe.</summary>
/// <remarks>
/// A write returns when it is on stable media on every acting OSD. Buffers are lent until the returned task completes; after a timeout
/// or cancellation leave them alone for good, since the operation may still be under way. Operations on one object are applied in the
/// order of the calls, whether the calls are awaited between or not. What concerns the data of a striped file is refused with
/// <see cref="StripedFileException"/>: its first object is a part of it.
/// </remarks>
public sealed partial class PoolContext
{
    private readonly OsdObjecter _objecter;
    private readonly Func<PendingOp, string> _describe;
    private readonly IMonitorCommands? _monitors;
    private readonly ulong _snapshot;

    /// <param name="monitors">Null: nothing can be done that only they do.</param>
    internal PoolContext(
        OsdObjecter objecter,
        long poolId,
        string poolName,
        string nspace,
        IMonitorCommands? monitors = null,
        ulong snapshot = ObjectId.Head)
    {
        _objecter = objecter;
        _monitors = monitors;
        _snapshot = snapshot;
        PoolId = poolId;
        PoolName = poolName;
        Namespace = nspace;
        _describe = op => Describe(op.Object!.Name);
    }

    internal TimeProvider Time => _objecter.Time;

    internal long PoolId { get; }

    /// <summary>Its name when it was opened.</summary>
    public string PoolName { get; }

    /// <summary>Empty: the default namespace.</summary>
    public string Namespace { get; }

    /// <summary>The same pool with another namespace, at the same instant.</summary>
    /// <param name="nspace">The namespace; empty: the default one.</param>
    /// <returns>Another context.</returns>
    public PoolContext WithNamespace(string nspace)
    {
        ArgumentNullException.ThrowIfNull(nspace);
        return new(_objecter, PoolId, PoolName, nspace, _monitors, _snapshot);
    }

    /// <summary>Creates an empty object.</summary>
    /// <param name="name">The object's name.</param>
    /// <param name="exclusive">Fail if it is there.</param>
    /// <param name="cancellationToken">Ends the wait, not the operation.</param>
    /// <returns>The object's version.</returns>
    /// <exception cref="ObjectExistsException">It is there, and <paramref name="exclusive"/>.</exception>
    public Task<ObjectVersion> CreateAsync(string name, bool exclusive, CancellationToken cancellationToken = default) =>
        ChangeAsync(name, new CreateOp(exclusive), cancellationToken);

    /// <summary>Writes at an offset, creating the object and growing it as needed; a gap reads as zeroes.</summary>
    /// <inheritdoc cref="CreateAsync" path="/returns"/>
    public Task<ObjectVersion> WriteAsync(
        string name, long offset, ReadOnlyMemory<byte> data, CancellationToken cancellationToken = default) =>
        ChangeAsync(name, new WriteOp(ObjectOperation.Positive(offset), data), cancellationToken);

    /// <summary>Replaces the whole data, creating the object as needed; xattrs and omap stay.</summary>
    /// <inheritdoc cref="CreateAsync" path="/returns"/>
    public Task<ObjectVersion> WriteFullAsync(string name, ReadOnlyMemory<byte> data, CancellationToken cancellationToken = default) =>
        ChangeAsync(name, new WriteFullOp(data), cancellationToken);

    /// <summary>Writes behind the end, creating the object as needed.</summary>
    /// <inheritdoc cref="CreateAsync" path="/returns"/>
    public Task<ObjectVersion> AppendAsync(string name, ReadOnlyMemory<byte> data, CancellationToken cancellationToken = default) =>
        ChangeAsync(name, new AppendOp(data), cancellationToken);

    /// <summary>Sets the size. An object that is not there is not made by it.</summary>
    /// <inheritdoc cref="CreateAsync" path="/returns"/>
    public Task<ObjectVersion> TruncateAsync(string name, long size, CancellationToken cancellationToken = default) =>
        ChangeAsync(name, new TruncateOp(ObjectOperation.Positive(size)), cancellationToken);

    /// <summary>Makes a range read as zeroes, as far as the object reaches.</summary>
    /// <inheritdoc cref="CreateAsync" path="/returns"/>
    public Task<ObjectVersion> ZeroAsync(string name, long offset, long length, CancellationToken cancellationToken = default) =>
        ChangeAsync(name, new ZeroOp(ObjectOperation.Positive(offset), ObjectOperation.Positive(length)), cancellationToken);

    /// <summary>Removes the object.</summary>
    /// <inheritdoc cref="CreateAsync" path="/returns"/>
    /// <exception cref="ObjectNotFoundException">There is none.</exception>
    public Task<ObjectVersion> RemoveAsync(string name, CancellationToken cancellationToken = default) =>
        ChangeAsync(name, new RemoveOp(), cancellationToken);

    /// <summary>Reads into a new array.</summary>
    /// <param name="name">The object's name.</param>
    /// <param name="offset">The first byte.</param>
    /// <param name="length">How many; null: to the end.</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    /// <returns>Fewer bytes, or none, where the object ends.</returns>
    /// <exception cref="ObjectNotFoundException">There is none.</exception>
    public async Task<byte[]> ReadAsync(string name, long offset = 0, long? length = null, CancellationToken cancellationToken = default)
    {
        using OpAnswer answer = await SubmitAsync(
            name, [ObjectOperation.ReadStep(offset, length)], cancellationToken).ConfigureAwait(false);
        return answer.Reply.Results[0].Data.ToArray();
    }

    /// <summary>Reads into the caller's memory.</summary>
    /// <param name="name">The object's name.</param>
    /// <param name="offset">The first byte.</param>
    /// <param name="destination">Gets the data. After a cancellation leave it alone.</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    /// <returns>Bytes read: fewer than asked, or none, where the object ends.</returns>
    /// <exception cref="ObjectNotFoundException">There is none.</exception>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public async ValueTask<int> ReadAsync(string name, long offset, Memory<byte> destination, CancellationToken cancellationToken = default)
    {
        using OpAnswer answer = await SubmitAsync(
            name, [ObjectOperation.ReadStep(offset, destination.Length)], cancellationToken).ConfigureAwait(false);
        ReadOnlyMemory<byte> data = answer.Reply.Results[0].Data;
        data.CopyTo(destination);
        return data.Length;
    }

    /// <summary>Reads without a copy: into a recycled buffer, which the caller disposes.</summary>
    /// <param name="name">The object's name.</param>
    /// <param name="offset">The first byte.</param>
    /// <param name="length">How many; null: to the end.</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    /// <returns>Fewer bytes, or none, where the object ends.</returns>
    /// <exception cref="ObjectNotFoundException">There is none.</exception>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public async ValueTask<ReadBuffer> ReadBufferAsync(
        string name, long offset = 0, long? length = null, CancellationToken cancellationToken = default)
    {
        OpAnswer answer = await SubmitAsync(name, [ObjectOperation.ReadStep(offset, length)], cancellationToken).ConfigureAwait(false);
        return new ReadBuffer(answer.Payload, answer.Reply.Results[0].Data);
    }

    /// <summary>As <see cref="ReadBufferAsync"/>, if the object passes the check.</summary>
    /// <exception cref="ConditionFailedException">It does not.</exception>
    internal async ValueTask<ReadBuffer> ReadCheckedAsync(
        string name, ObjectOp check, long offset, long length, CancellationToken cancellationToken)
    {
        OpAnswer answer = await SubmitAsync(
            name, [check, ObjectOperation.ReadStep(offset, length)], cancellationToken).ConfigureAwait(false);
        return new ReadBuffer(answer.Payload, answer.Reply.Results[1].Data);
    }

    /// <summary>Asks for size, time and version.</summary>
    /// <param name="name">The object's name.</param>
    /// <param name="cancellationToken">Ends the wait.</param>
    /// <returns>What is known of the object.</returns>
    /// <exception cref="ObjectNotFoundException">There is none.</exception>
    public async Task<ObjectInfo> StatAsync(string name, CancellationToken cancellationToken = default)
    {
        using OpAnswer answer = await SubmitAsync(name, [new StatOp()], cancellationToken).ConfigureAwait(false);
        return answer.Reply.Results[0].Stat is { } stat
            ? new ObjectInfo(stat)
            : throw new CairnException(CairnStatus.IoError, $"{Describe(name)}: the OSD answered a stat without one");
    }

    /// <summary>Applies a compound operation, all steps or none.</summary>
    /// <param name="name">The object's name.</param>
    /// <param name="operation">The steps. More may be added for the next call as soon as this one has returned.</param>
    /// <param name="cancellationToken">Ends the wait, not the operation.</param>
    /// <returns>What the steps returned.</returns>
    /// <exception cref="CairnException">
    /// A step failed; its kind says how. But for <see cref="CairnStatus.ResultsLost"/>: an operation that changes and reads was applied,
    /// and what it read is lost.
    /// </exception>
    public async Task<OperationResult> OperateAsync(string name, ObjectOperation operation, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(operation);
        // A copy: it may be sent later, when the caller has added steps for the next.
        OsdOpReply reply = await ApplyAsync(name, [.. operation.Steps], cancellationToken).ConfigureAwait(false);
        return new OperationResult(new(reply.Version), [.. reply.Results.Select(static r => new StepOutput(r))]);
    }

    /// <summary>Applies steps, and returns the OSD's own answer, with its data copied.</summary>
    internal async Task<OsdOpReply> ApplyAsync(string name, IReadOnlyList<ObjectOp> steps, CancellationToken cancellationToken)
    {
        using OpAnswer answer = await SubmitAsync(name, steps, cancellationToken).ConfigureAwait(false);
        return answer.Reply with { Results = [.. answer.Reply.Results.Select(Detach)] };
    }

    private async Task<ObjectVersion> ChangeAsync(string name, ObjectOp step, CancellationToken cancellationToken)
    {
        using OpAnswer answer = await SubmitAsync(name, [step], cancellationToken).ConfigureAwait(false);
        return new(answer.Reply.Version);
    }

    private ValueTask<OpAnswer> SubmitAsync(
        string name, IReadOnlyList<ObjectOp> steps, CancellationToken cancellationToken, Epoch begunIn = default)
    {
        ObjectNameCheck.Require(Namespace, name);
        if (RequestLimits.FindFault(steps) is { } fault)
        {
            throw StatusErrors.Create(fault.Status, Describe(name), fault.Message);
        }

        if (_snapshot != ObjectId.Head)
        {
            RequireNow(steps);
        }

        return _objecter.SubmitAsync(new ObjectId(PoolId, Namespace, name, _snapshot), steps, _describe, cancellationToken, begunIn);
    }

    private string Describe(string name) =>
        $"object '{name}' in pool '{PoolName}'{(Namespace.Length == 0 ? "" : $", namespace '{Namespace}'")}"
        + (Snapshot is { } at ? $", snapshot {at}" : "");

    /// <summary>Copies a result out of the buffer that is about to be recycled.</summary>
    private static StepResult Detach(StepResult result) => result with
    {
        Data = result.Data.ToArray(),
        Values = [.. result.Values.Select(v => new KeyValuePair<string, ReadOnlyMemory<byte>>(v.Key, v.Value.ToArray()))],
    };
}
