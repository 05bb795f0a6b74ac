using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;

namespace Cairn.Pg.Ops;

/// <summary>
/// Executes the steps of an operation on one object, in order, each seeing what the ones before it did, all or none.
/// The first step that fails is the operation's outcome, and nothing is changed.
/// </summary>
/// <remarks>
/// The core reads no data, so an operation that needs bytes is executed twice. The first run changes nothing, and reports which extents it
/// <see cref="OpOutcome.Needs"/>. The second run gets their bytes, and decides. The caller should keep the object unchanged in between. If
/// it did change, the executor asks again rather than mix two states. Each PG has one executor, which reuses its working memory.
/// </remarks>
public sealed class OpExecutor
{
    private static readonly StepResult[] OneDone = [StepResult.Done];

    private readonly WorkingObject _object;
    private readonly OpRun _run;

    /// <param name="catalog">Must reflect every transaction of the PG made before.</param>
    /// <param name="isSame">
    /// Whether no client changed an object between two versions, given older first. If null, every new version counts as a change.
    /// </param>
    public OpExecutor(IObjectCatalog catalog, PgId pg, Func<OpLimits> limits, Func<ObjectId, Eversion, Eversion, bool>? isSame = null)
    {
        _object = new WorkingObject(catalog, pg);
        _run = new OpRun(_object, limits, isSame);
    }

    /// <summary>Executes steps that <see cref="OpValidation.Check"/> found well formed.</summary>
    /// <param name="version">The version the object gets if the operation changes it.</param>
    /// <param name="nowUnixMs">Becomes its modification time.</param>
    /// <param name="transaction">Gets the mutations, and the object's new version, if the operation succeeds and changes something.</param>
    /// <param name="fetched">The data that a previous execution asked for.</param>
    /// <param name="newestSnapshot">
    /// The newest live snapshot of the object's namespace, or 0 if there is none. The state that it shows is preserved.
    /// </param>
    public OpOutcome Execute(
        ObjectId id,
        IReadOnlyList<ObjectOp> steps,
        Eversion version,
        long nowUnixMs,
        StoreTransaction transaction,
        FetchedData? fetched = null,
        ulong newestSnapshot = 0)
    {
        _run.Start(id, version, nowUnixMs, fetched, newestSnapshot);
        StepResult[] results = steps.Count == 1 && steps[0].IsWrite ? OneDone : new StepResult[steps.Count];
        for (int i = 0; i < steps.Count; i++)
        {
            StepResult result = StepResult.Done;
            OpFault? fault = StripedGuard.Check(steps[i], steps, _object)
                ?? (steps[i].IsWrite ? WriteSteps.Apply(steps[i], _run) : ReadSteps.Run(steps[i], _run, out result));
            if (fault is null)
            {
                if (results != OneDone)
                {
                    results[i] = result;
                }

                continue;
            }

            if (_run.Undecided)
            {
                break; // An earlier compare is still waiting for data, and may fail first.
            }

            return Failed(fault.At(steps, i));
        }

        if (_run.Needs.Count > 0)
        {
            return new OpOutcome { Needs = [.. _run.Needs], NeedsOf = _run.NeedsOf, Before = _object.Before, After = _object.Before };
        }

        return _object.HasSetXattrs && _object.XattrBytes is var bytes && bytes > _run.Limits.AttributeBytesMax
            ? Failed(new(
                OpStatus.TooLarge, $"the object would have {bytes} bytes of xattrs, over the limit of {_run.Limits.AttributeBytesMax}"))
            : Finish(results, transaction);
    }

    private OpOutcome Failed(OpFault fault) =>
        new()
    {
        Status = fault.Status,
        Message = fault.Message,
        Prior = _object.Stored?.Version ?? Eversion.Zero,
        Before = _object.Before,
        After = _object.Before,
    };

    private OpOutcome Finish(StepResult[] results, StoreTransaction transaction)
    {
        bool mutated = _object.Mutations.Count > 0;
        if (mutated)
        {
            _object.AddTo(transaction, _run.Version, _run.NowUnixMs);
        }

        return new OpOutcome
        {
            Status = OpStatus.Ok,
            Results = results,
            Mutated = mutated,
            Prior = _object.Stored?.Version ?? Eversion.Zero,
            LeavesNothing = mutated && !_object.Exists && !_object.HasKept,
            Before = _object.Before,
            After = _object.Exists ? _run.Stat : null,
        };
    }
}
