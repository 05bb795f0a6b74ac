using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Info;
using Cairn.Pg.Locking;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Ops;
using Cairn.Pg.Peering;
using Cairn.Pg.Recovery;
using Cairn.Pg.Scrub;

namespace Cairn.Pg.Backends;

/// <summary>
/// Everything in which the types of pools differ. The rest of a PG deals with log entries, versions and attributes,
/// which are the same on all of its copies. Where a method has a default, it is that of a copy that holds whole objects
/// and applies each write at once.
/// </summary>
internal abstract class PoolBackend
{
    /// <summary>The number of different shards that hold an object's data between them. It is 1 for replicas.</summary>
    public abstract int DataShards { get; }

    /// <summary>
    /// Whether every copy holds whole objects. If so, one push serves all targets, and a push can only fail because of
    /// its source.
    /// </summary>
    public bool HasWholeCopies => DataShards == 1;

    /// <summary>The PG's own objects and metadata in the store.</summary>
    public abstract IObjectCatalog Catalog { get; }

    /// <summary>The logged writes that this copy has stored but not applied, and can therefore still discard.</summary>
    public virtual IReadOnlyCollection<Eversion> PendingVersions => [];

    /// <summary>Whether the current activation settles the log, so that later peering must build on it.</summary>
    public abstract bool IsActivationBinding { get; }

    /// <summary>The objects that too few known copies have.</summary>
    public abstract IEnumerable<MissingItem> Unfound { get; }

    /// <summary>
    /// Chooses the authoritative log and the acting set. Returns null if the known copies are not enough.
    /// </summary>
    public abstract ActingChoice? ChooseActing(IReadOnlyList<(PeerId Osd, PgInfo Info)> copies);

    /// <summary>Finds the writes in the adopted log that the coming activation must not apply, if there are any.</summary>
    public virtual UnsafeWrites? FindUnsafeWrites(ActingChoice choice) => null;

    /// <summary>Adds what must be stored before the result of a log merge.</summary>
    public virtual void OnLogMerged(StoreTransaction transaction, LogMergeResult result) { }

    /// <summary>Hands the state of a child's objects over to it in a split.</summary>
    public virtual void SplitOut(
        PoolBackend child,
        Func<ObjectId, bool> belongsToChild,
        StoreTransaction childTransaction,
        StoreTransaction parentTransaction
    ) { }

    /// <inheritdoc cref="PlacementGroup.CheckInvariants"/>
    public virtual void CheckInvariants() { }

    public virtual void EndInterval() { }

    public virtual void OnTick() { }

    /// <summary>Completes a message that is about to be sent.</summary>
    public virtual PgMessage Address(PeerId to, PgMessage message) => message;

    /// <summary>Sees each message of the current interval first.</summary>
    /// <returns>True if the backend has handled the message, or will route it later.</returns>
    public virtual bool TryIntercept(PeerId from, PgMessage message) => false;

    /// <returns>Why the pool cannot execute the operation, or null.</returns>
    public virtual string? GetUnsupportedReason(WaitingOp op) => null;

    /// <summary>Whether enough copies have an object that the primary has.</summary>
    public virtual bool IsReadable(ObjectId id) => true;

    /// <summary>
    /// Like <see cref="IsReadable"/>, but false if any part of the object is known to be damaged on too many copies.
    /// </summary>
    public virtual bool IsRecoverable(ObjectId id) => true;

    /// <summary>Whether an unfound object is on enough copies, and lacks only blocks that they cannot read.</summary>
    public virtual bool LacksOnlyBlocks(MissingItem unfound) => false;

    /// <summary>Whether the object may be written although some copies may be missing it.</summary>
    public abstract bool CanWriteDegraded(ObjectId id);

    /// <summary>Called before each execution of an operation.</summary>
    /// <returns>The catalog from which this execution must list the object's extents.</returns>
    public virtual IObjectCatalog BeginExecution(WaitingOp op, ObjectId id) => Catalog;

    /// <summary>
    /// Returns whether the execution that has just produced this outcome and these changes must be repeated, after
    /// <see cref="Gather"/>.
    /// </summary>
    public virtual bool NeedsGather(WaitingOp op, OpOutcome outcome, StoreTransaction changes) => false;

    /// <summary>
    /// Returns the reason why a write for which <see cref="NeedsGather"/> is true must be rejected instead, or null.
    /// </summary>
    public virtual OpError? GetPlanError(WaitingOp op) => null;

    /// <summary>Collects what <see cref="NeedsGather"/> has found to be necessary from other copies.</summary>
    /// <remarks>
    /// The callback receives the error, or null. It is never called within this call, or after the interval has ended.
    /// </remarks>
    public virtual void Gather(WaitingOp op, Action<string?> callback) => throw new NotSupportedException();

    /// <summary>Reads ranges of a head or clone for a client.</summary>
    /// <remarks>The callback is called as for <see cref="Gather"/>, and also receives the data.</remarks>
    public abstract void Read(
        WaitingOp op,
        ObjectId state,
        IReadOnlyList<DataExtent> extents,
        Action<string?, ReadOnlyMemory<byte>[]> callback
    );

    /// <summary>
    /// Translates an operation's changes into those of each shard, or returns null if all copies get the same.
    /// </summary>
    public virtual StoreTransaction[]? Encode(WaitingOp op, StoreTransaction changes) => null;

    /// <summary>Adds what must precede a write from the primary, before the log is trimmed for it.</summary>
    public virtual void BeginWrite(StoreTransaction transaction) { }

    /// <summary>Adds a write's changes to the transaction that logs it on this copy.</summary>
    public virtual void AddWrite(StoreTransaction transaction, LogEntry entry, StoreTransaction changes) =>
        transaction.Append(changes);

    /// <summary>Called on the primary when the writes up to a version are durable on all copies.</summary>
    /// <returns>
    /// False if their effect is not visible in the catalog until the next input. A tick then follows at once.
    /// </returns>
    public virtual bool TryCommit(Eversion version) => true;

    /// <summary>Finds a peer from which the primary can recover an object, preferring the acting set.</summary>
    /// <param name="id">The object.</param>
    /// <param name="need">The version that the primary needs.</param>
    /// <param name="mayGuess">Whether to consider peers whose log does not show whether they have it.</param>
    public abstract PeerId? FindSource(ObjectId id, Eversion need, bool mayGuess);

    /// <summary>
    /// Builds one chunk of an object from this copy. The primary must pass the chunk to <see cref="CompletePush"/>.
    /// </summary>
    /// <remarks>The callback receives the push, or null and the reason why it cannot be built.</remarks>
    public abstract void BuildPush(
        ObjectId id,
        Eversion version,
        Eversion since,
        ReadAhead? ahead,
        TransferCursor from,
        Action<Push?, string> callback
    );

    /// <summary>Turns a chunk that any copy has built into one for this target.</summary>
    /// <inheritdoc cref="BuildPush"/>
    public virtual void CompletePush(RecoveryOp transfer, Push push, PeerId target, Action<Push?, string> callback) =>
        callback(push, "");

    /// <summary>Called when recovery is about to overwrite the local copy of an object.</summary>
    public virtual void OnPushReceived(ObjectId id) { }

    /// <summary>Returns how many bytes of an object's data this copy holds.</summary>
    public virtual ulong GetStoredBytes(ulong size) => size;

    /// <summary>Adds the next range of an object's data to its deep scrub entry.</summary>
    /// <remarks>The seed can be any number that is the same on all copies.</remarks>
    public abstract ScrubEntry AddToDigest(ScrubEntry entry, ulong seed, ulong offset, ReadOnlyMemory<byte> data);

    /// <summary>Compares the scrub results of all copies of an object.</summary>
    /// <returns>The inconsistency, or null if there is none.</returns>
    public abstract InconsistentObject? FindInconsistency(
        ObjectId id,
        SortedDictionary<PeerId, ScrubEntry> copies,
        IEnumerable<PeerId> all
    );
}
