using System.Collections;
using System.Runtime.CompilerServices;
using Cairn.Client.Objecter;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>The internal operations that volumes need in addition to the public API.</summary>
public sealed partial class PoolContext
{
    /// <summary>Applies steps to an object and discards the results.</summary>
    /// <param name="startEpoch">
    /// The epoch in which the caller acquired the namespace. Once that lock is lost, the operation is rejected, even if this process has
    /// reacquired it.
    /// </param>
    /// <param name="cancellationToken">Stops the operation from being resent. It may still be applied.</param>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    internal async ValueTask ApplyAsync(string name, IReadOnlyList<ObjectOp> steps, Epoch startEpoch, CancellationToken cancellationToken)
    {
        using OpResponse response = await SubmitAsync(name, steps, cancellationToken, startEpoch).NoContext();
    }

    /// <inheritdoc cref="PoolScanner.FindObjectsAsync"/>
    internal Task<BitArray> FindObjectsAsync(IReadOnlyList<string> names, CancellationToken cancellationToken) =>
        Scanner.FindObjectsAsync(names, cancellationToken);

    /// <summary>Returns the allocated parts of a range of an object, with 4 KiB granularity. The rest reads as zeros.</summary>
    /// <exception cref="ObjectNotFoundException">The object does not exist.</exception>
    internal async Task<IReadOnlyList<StoredRange>> GetAllocatedRangesAsync(
        string name, ulong offset, ulong length, CancellationToken cancellationToken)
    {
        using OpResponse response = await SubmitAsync(name, [new MapExtentsOp(offset, length)], cancellationToken).NoContext();
        return StoredRange.Decode(response.Reply.Results[0].Data.Span);
    }
}
