using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;

namespace Cairn.Pg.Ops;

/// <summary>
/// Executes the steps of an operation on one object atomically and in order, each step seeing the effects of the
/// earlier ones. The first step that fails determines the operation's result, and nothing is changed.
/// </summary>
/// <remarks>
/// The core does not read data itself, so an operation that needs data is executed twice. The first run changes nothing
/// and reports which extents it <see cref="OpOutcome.RequiredExtents"/>. The second run receives their data and
/// determines the result. The caller should keep the object unchanged in between; if it did change, the executor
/// requests the data again rather than mix two versions. Each PG has one executor, which reuses its working memory.
/// </remarks>
public sealed class OpExecutor
{
    private static readonly StepResult[] SingleOkResult = [StepResult.Done];

    private readonly WorkingObject _object;
    private readonly OpContext _context;
    private readonly LeaseStepExecutor? _leases;

    /// <param name="catalog">The catalog, which must reflect every earlier transaction of the PG.</param>
    public OpExecutor(IObjectCatalog catalog, PgId pg, Func<OpLimits> limits)
    {
        _object = new WorkingObject(catalog, pg);
        _context = new OpContext(_object, limits);
    }

    internal OpExecutor(IObjectCatalog catalog, PgId pg, Func<OpLimits> limits, LeaseTable leases)
        : this(catalog, pg, limits) => _leases = new LeaseStepExecutor(_context, leases);

    /// <summary>Executes steps that have passed <see cref="OpValidator.Validate"/>.</summary>
    /// <param name="version">The version the object gets if the operation changes it.</param>
    /// <param name="nowUnixMs">The object's new modification time.</param>
    /// <param name="transaction">
    /// Receives the mutations and the object's new version, if the operation succeeds and changes something.
    /// </param>
    /// <param name="fetched">The data that a previous execution requested.</param>
    /// <param name="newestSnapshot">
    /// The newest live snapshot of the object's namespace, or 0 if there is none. The object is cloned if necessary to
    /// preserve it.
    /// </param>
    public OpOutcome Execute(
        ObjectId id,
        IReadOnlyList<ObjectOp> steps,
        Eversion version,
        long nowUnixMs,
        StoreTransaction transaction,
        FetchedData? fetched = null,
        ulong newestSnapshot = 0,
        (string Entity, ulong Client) caller = default
    )
    {
        (_context.Caller, _context.Steps, _context.RemovedKeyBytes) = (caller, steps, 0);
        _context.Start(id, version, nowUnixMs, fetched, newestSnapshot);
        StepResult[] results =
            steps.Count == 1 && (steps[0].Traits & (StepTraits.Writes | StepTraits.ReturnsResult)) == StepTraits.Writes
                ? SingleOkResult
                : new StepResult[steps.Count];
        for (int i = 0; i < steps.Count; i++)
        {
            StepResult result = StepResult.Done;
            OpError? fault = StripedObjectGuard.Check(steps[i], steps, _object) ?? Run(steps[i], ref result);
            if (fault is null)
            {
                if (results != SingleOkResult)
                {
                    results[i] = result;
                }

                continue;
            }

            if (_context.NeedsData)
            {
                break; // An earlier compare is still waiting for data, and may fail first.
            }

            return CreateFailure(fault.WithStep(steps, i));
        }

        if (_context.RequiredExtents.Count > 0)
        {
            return new OpOutcome
            {
                RequiredExtents = [.. _context.RequiredExtents],
                RequiredObject = _context.RequiredObject,
                Before = _object.Before,
                After = _object.Before,
            };
        }

        return _object.HasSetXattrs && _object.XattrBytes is var bytes && bytes > _context.Limits.MaxAttributeBytes
            ? CreateFailure(
                new(
                    OpStatus.TooLarge,
                    $"the object's xattrs would total {bytes} bytes, which exceeds the limit of {_context.Limits.MaxAttributeBytes}"
                )
            )
            : CreateSuccess(results, transaction);
    }

    private OpError? Run(ObjectOp step, ref StepResult result)
    {
        bool usesLeases = (step.Traits & StepTraits.UsesLeases) != 0;
        if (usesLeases && _leases is not null && _leases.TryRun(step, ref result, out OpError? fault))
        {
            return fault;
        }

        return step.IsWrite
            ? WriteStepExecutor.Apply(step, _context, ref result)
            : ReadStepExecutor.Run(step, _context, out result);
    }

    private OpOutcome CreateFailure(OpError fault) =>
        new()
        {
            Status = fault.Status,
            Message = fault.Message,
            Prior = _object.Stored?.Version ?? Eversion.Zero,
            Before = _object.Before,
            After = _object.Before,
        };

    private OpOutcome CreateSuccess(StepResult[] results, StoreTransaction transaction)
    {
        bool mutated = _object.Mutations.Count > 0;
        if (mutated)
        {
            _object.AppendToTransaction(transaction, _context.Version, _context.NowUnixMs);
        }

        return new OpOutcome
        {
            Status = OpStatus.Ok,
            Results = results,
            Mutated = mutated,
            Prior = _object.Stored?.Version ?? Eversion.Zero,
            IsFullyRemoved = mutated && !_object.Exists && !_object.HasClones,
            WasRemoved = _object.WasRemoved,
            Before = _object.Before,
            After =
                _object.KeepsUserVersion ? _object.Before
                : _object.Exists ? _context.Stat
                : null,
        };
    }
}
