using System.Collections;
using System.Runtime.CompilerServices;
using Cairn.Client.Objecter;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>What volumes need beside what everybody has.</summary>
public sealed partial class PoolContext
{
    /// <summary>Applies steps to an object, and looks at no result.</summary>
    /// <param name="begunIn">
    /// The epoch in which the caller took the namespace: once he has lost it, it is refused, though this process may write there again.
    /// </param>
    /// <param name="cancellationToken">From then on it is not sent again. It may be applied all the same.</param>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder))]
    internal async ValueTask ApplyAsync(string name, IReadOnlyList<ObjectOp> steps, Epoch begunIn, CancellationToken cancellationToken)
    {
        using OpAnswer answer = await SubmitAsync(name, steps, cancellationToken, begunIn).ConfigureAwait(false);
    }

    /// <inheritdoc cref="PoolSweep.FindObjectsAsync"/>
    internal Task<BitArray> FindObjectsAsync(IReadOnlyList<string> names, CancellationToken cancellationToken) =>
        Sweep.FindObjectsAsync(names, cancellationToken);

    /// <summary>Where an object has data, within a range, exact to 4 KiB. All else of it reads as zeroes.</summary>
    /// <exception cref="ObjectNotFoundException">There is none.</exception>
    internal async Task<IReadOnlyList<StoredRange>> MapDataAsync(
        string name, ulong offset, ulong length, CancellationToken cancellationToken)
    {
        using OpAnswer answer = await SubmitAsync(name, [new MapDataOp(offset, length)], cancellationToken).ConfigureAwait(false);
        return StoredRange.Decode(answer.Reply.Results[0].Data.Span);
    }
}
