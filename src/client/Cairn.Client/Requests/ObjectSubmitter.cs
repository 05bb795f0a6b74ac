using System.Runtime.CompilerServices;
using Cairn.Client.Objecter;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Requests;

/// <summary>
/// Validates an operation on one object and passes it to the objecter. Every such operation of a
/// <see cref="PoolContext"/> goes through <see cref="SubmitAsync"/>.
/// </summary>
/// <remarks>
/// The data of a reply is in a pooled buffer. The callers of <see cref="SubmitAsync"/> own that buffer. The other
/// methods copy what they return, and release the buffer themselves.
/// </remarks>
internal static class ObjectSubmitter
{
    /// <summary>Submits an operation, or throws if it is invalid. The caller must dispose the response.</summary>
    public static ValueTask<OpResponse> SubmitAsync(
        PoolContext pool,
        string name,
        IReadOnlyList<ObjectOp> steps,
        CancellationToken cancellationToken
    )
    {
        ObjectNameValidator.Validate(pool.Namespace, name);
        if (RequestLimits.Validate(steps) is { } error)
        {
            throw StatusExceptionFactory.Create(error.Status, DescribeObject(pool, name), error.Message);
        }

        if (pool.SnapshotId != ObjectId.Head)
        {
            RequireReadOnly(pool, steps);
        }

        ObjectId target = new(pool.PoolId, pool.Namespace, name, pool.SnapshotId);
        return pool.Objecter.SubmitAsync(
            pool.Handle,
            target,
            steps,
            pool.DescribeOp,
            cancellationToken,
            pool.StartEpoch
        );
    }

    /// <summary>Applies a single write, and returns the object's new version.</summary>
    public static async Task<ObjectVersion> ModifyAsync(
        PoolContext pool,
        string name,
        ObjectOp step,
        CancellationToken cancellationToken
    )
    {
        using OpResponse response = await SubmitAsync(pool, name, [step], cancellationToken).NoContext();
        return new ObjectVersion(response.Reply.Version);
    }

    /// <summary>Applies a compound operation, and returns the results of its steps.</summary>
    public static async Task<OperationResult> OperateAsync(
        PoolContext pool,
        string name,
        ObjectOperation operation,
        CancellationToken cancellationToken
    )
    {
        ArgumentNullException.ThrowIfNull(operation);

        // The steps are copied because they may be sent later, after the caller has added more for another call.
        OsdOpReply reply = await ApplyAsync(pool, name, [.. operation.Steps], cancellationToken).NoContext();
        IEnumerable<StepOutput> outputs = reply.Results.Select(static result => new StepOutput(result));
        return new OperationResult(new ObjectVersion(reply.Version), [.. outputs]);
    }

    /// <summary>Applies a compound operation without copying its steps or its results.</summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    public static async ValueTask ExecuteAsync(
        PoolContext pool,
        string name,
        ObjectOperation operation,
        CancellationToken cancellationToken
    )
    {
        ArgumentNullException.ThrowIfNull(operation);
        using OpResponse response = await SubmitAsync(pool, name, operation.Steps, cancellationToken).NoContext();
    }

    /// <summary>Applies steps and returns the OSD's raw reply, with its data copied.</summary>
    public static async Task<OsdOpReply> ApplyAsync(
        PoolContext pool,
        string name,
        IReadOnlyList<ObjectOp> steps,
        CancellationToken cancellationToken
    )
    {
        using OpResponse response = await SubmitAsync(pool, name, steps, cancellationToken).NoContext();
        return response.Reply with { Results = [.. response.Reply.Results.Select(CopyResult)] };
    }

    /// <summary>Copies xattrs or omap entries out of a reply.</summary>
    public static Dictionary<string, byte[]> CopyToDictionary(
        IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>> entries
    ) => entries.ToDictionary(static entry => entry.Key, static entry => entry.Value.ToArray(), StringComparer.Ordinal);

    /// <summary>Names an object in an error message, with its pool and any namespace or snapshot.</summary>
    public static string DescribeObject(PoolContext pool, string name)
    {
        string namespacePart = pool.Namespace.Length == 0 ? "" : $", namespace '{pool.Namespace}'";
        string snapshotPart = pool.Snapshot is null ? "" : $", snapshot {pool.Snapshot.Value}";
        return $"object '{name}' in pool '{pool.PoolName}'{namespacePart}{snapshotPart}";
    }

    private static void RequireReadOnly(PoolContext pool, IReadOnlyList<ObjectOp> steps)
    {
        for (int i = 0; i < steps.Count; i++)
        {
            if (steps[i].IsWrite)
            {
                throw new InvalidOperationException(
                    $"cannot write to namespace '{pool.Namespace}' at snapshot {pool.SnapshotId}: "
                        + "snapshots are read-only"
                );
            }
        }
    }

    /// <summary>Copies a result out of the buffer that is about to be recycled.</summary>
    private static StepResult CopyResult(StepResult result) =>
        result with
        {
            Data = result.Data.ToArray(),
            Values = [.. result.Values.Select(CopyEntry)],
        };

    private static KeyValuePair<string, ReadOnlyMemory<byte>> CopyEntry(
        KeyValuePair<string, ReadOnlyMemory<byte>> entry
    ) => new(entry.Key, entry.Value.ToArray());
}
