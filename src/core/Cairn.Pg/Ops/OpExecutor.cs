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
/// and reports the extents that it needs (<see cref="OpOutcome.RequiredExtents"/>). The second run receives their data
/// and determines the result. The caller should keep the object unchanged in between; if it did change, the executor
/// requests the data again rather than mix two versions. Each PG has one executor, which reuses its working memory.
/// </remarks>
public sealed class OpExecutor
{
    /// <summary>
    /// The results of all operations that consist of one plain write. It is shared, so it never changes.
    /// </summary>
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
        : this(catalog, pg, limits)
    {
        _leases = new LeaseStepExecutor(_context, leases);
    }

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
    /// <param name="extentCatalog">The catalog that lists the object's extents, or null for the executor's own.</param>
    public OpOutcome Execute(
        ObjectId id,
        IReadOnlyList<ObjectOp> steps,
        Eversion version,
        long nowUnixMs,
        StoreTransaction transaction,
        FetchedData? fetched = null,
        ulong newestSnapshot = 0,
        OpCaller caller = default,
        IObjectCatalog? extentCatalog = null
    )
    {
        // _context and _object are reused for every operation. These lines and Start reset them for this one.
        _context.Caller = caller;
        _context.Steps = steps;
        _context.RemovedKeyBytes = 0;
        _object.ExtentCatalog = extentCatalog;
        _context.Start(id, version, nowUnixMs, fetched, newestSnapshot);

        OpError? stepError = RunSteps(steps, out StepResult[] results);
        if (stepError is not null)
        {
            return CreateFailure(stepError);
        }

        // If a step needs data, nothing is changed yet. The caller fetches the data and executes the steps again.
        if (_context.RequiredExtents.Count > 0)
        {
            return CreateDataRequest();
        }

        OpError? xattrError = CheckXattrSize();
        if (xattrError is not null)
        {
            return CreateFailure(xattrError);
        }

        return Complete(results, transaction);
    }

    /// <summary>Runs the steps in order, until one fails.</summary>
    /// <returns>Null if all steps succeeded, or if the outcome depends on data that must be fetched first.</returns>
    private OpError? RunSteps(IReadOnlyList<ObjectOp> steps, out StepResult[] results)
    {
        // A single plain write always has the same result, so it uses a shared array instead of allocating one.
        bool canShareResults = steps.Count == 1 && IsWriteWithoutResult(steps[0]);
        results = canShareResults ? SingleOkResult : new StepResult[steps.Count];

        for (int i = 0; i < steps.Count; i++)
        {
            OpError? error = RunStep(steps[i], out StepResult result);
            if (error is not null)
            {
                // NeedsData means that an earlier step, such as a comparison, still lacks its data and may yet fail
                // first. This error is then withheld, and the caller fetches the data and runs all steps again.
                return _context.NeedsData ? null : error.WithStep(steps, i);
            }

            if (!canShareResults)
            {
                results[i] = result;
            }
        }

        return null;
    }

    private static bool IsWriteWithoutResult(ObjectOp step) =>
        (step.Traits & (StepTraits.Writes | StepTraits.ReturnsResult)) == StepTraits.Writes;

    /// <summary>
    /// Passes a step to the executor for its kind, unless it would access only a part of a striped object.
    /// </summary>
    /// <returns>Null if the step succeeded or is waiting for data.</returns>
    private OpError? RunStep(ObjectOp step, out StepResult result)
    {
        result = StepResult.Done;
        OpError? error = StripedObjectGuard.Check(step, _context.Steps, _object);
        if (error is not null)
        {
            return error;
        }

        bool usesLeases = (step.Traits & StepTraits.UsesLeases) != 0;
        if (usesLeases && _leases is not null)
        {
            bool wasHandled = _leases.TryRun(step, ref result, out OpError? leaseError);
            if (wasHandled)
            {
                return leaseError;
            }
        }

        if (step.IsWrite)
        {
            return WriteStepExecutor.Apply(step, _context, ref result);
        }

        return ReadStepExecutor.Run(step, _context, out result);
    }

    /// <returns>Null unless the operation has set an xattr and the object's xattrs now exceed the limit.</returns>
    private OpError? CheckXattrSize()
    {
        if (!_object.HasSetXattrs)
        {
            return null;
        }

        long bytes = _object.XattrBytes;
        long maxBytes = _context.Limits.MaxAttributeBytes;
        if (bytes <= maxBytes)
        {
            return null;
        }

        string message = $"the object's xattrs would total {bytes} bytes, which exceeds the limit of {maxBytes}";
        return new OpError(OpStatus.TooLarge, message);
    }

    private OpOutcome CreateDataRequest() =>
        new()
        {
            RequiredExtents = [.. _context.RequiredExtents],
            RequiredObject = _context.RequiredObject,
            Before = _object.Before,
            After = _object.Before,
        };

    private OpOutcome CreateFailure(OpError error) =>
        new()
        {
            Status = error.Status,
            Message = error.Message,
            Prior = _object.Stored?.Version ?? Eversion.Zero,
            Before = _object.Before,
            After = _object.Before,
        };

    /// <summary>Adds the changes of a successful operation to the transaction, and returns the outcome.</summary>
    private OpOutcome Complete(StepResult[] results, StoreTransaction transaction)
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
            After = GetFinalStat(),
        };
    }

    /// <returns>
    /// The object's stat as clients see it after the operation, or null if the object does not exist.
    /// </returns>
    private ObjectStat? GetFinalStat()
    {
        if (_object.KeepsUserVersion)
        {
            return _object.Before;
        }

        return _object.Exists ? _context.Stat : null;
    }
}
