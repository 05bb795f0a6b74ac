using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Maps.Volumes;
using Cairn.Maps.Wire;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Attachments;

/// <summary>
/// Decides every conflict between the holders of one volume. Each public method is a pure function that returns the
/// attachments after a request has been granted, or throws <see cref="VolumeRefusedException"/>.
/// </summary>
/// <remarks>
/// A rival is a writer with which the requester cannot share the lock. A grant fences or suspends all rivals in the
/// same step, so the OSDs never accept the writes of both. A fenced holder is refused the lock from then on, because it
/// may have cached data from before another holder's writes.
/// </remarks>
/// <param name="path">The volume's POOL/NAME, for messages.</param>
internal sealed class AttachmentPolicy(ImmutableArray<Attachment> attachments, bool isStrict, string path)
{
    /// <summary>This is enough for a cluster file system.</summary>
    private const int MaxWriters = 64;

    private IEnumerable<Publication> Publications =>
        attachments.Select(static a => a.Publication).OfType<Publication>();

    /// <summary>Makes the requester a writer or, for <see cref="LockIntent.Succeed"/>, a migration's destination.</summary>
    /// <param name="requester">One of the attachments.</param>
    /// <param name="generation">The epoch in which the grant takes effect.</param>
    public List<Attachment> Acquire(Attachment requester, LockIntent intent, uint generation, long nowUnixMs)
    {
        if (intent == LockIntent.Succeed)
        {
            return ReceiveMigration(requester, nowUnixMs);
        }

        RequireMayLock(requester, intent);
        Attachment writer = requester.AsWriter(generation, nowUnixMs);
        List<Attachment> granted =
        [
            .. attachments.Select(a => ReferenceEquals(a, requester) ? writer : GiveWay(a, requester, intent)),
        ];
        EnforceWriterLimit(granted);
        return granted;
    }

    /// <summary>
    /// Adds a publication. Unattended writers on other hosts are fenced, because they may only be suspended or cut off
    /// from the monitors, and would then write beneath the new host's file system.
    /// </summary>
    public List<Attachment> Publish(Publication publication)
    {
        RequireCompatibleHosts(publication);

        Attachment[] running = [.. attachments.Where(a => IsUnpublishedWriter(a) && !a.Unattended)];
        if (running.Length > 0)
        {
            throw InUse(
                $"cannot publish volume '{path}': it is open for writing on {CatalogView.FormatUsers(running)}"
            );
        }

        IEnumerable<Attachment> others = attachments.Select(a => IsUnpublishedWriter(a) ? a.AsFenced() : a);
        return [.. others, AttachmentProjection.ToAttachment(publication)];
    }

    /// <summary>Replaces the publication to a host, whose processes keep their attachments.</summary>
    public List<Attachment> Republish(Publication publication)
    {
        RequireCompatibleHosts(publication);

        IEnumerable<Attachment> others = attachments.Where(a => a.Publication?.Entity != publication.Entity);
        return [.. others, AttachmentProjection.ToAttachment(publication)];
    }

    /// <summary>Whether a holder has or expects the lock, although the volume is not published to its host.</summary>
    public bool IsUnpublishedWriter(Attachment attachment) =>
        attachment.Mode != AttachmentMode.Read && !IsPublishedTo(attachment.Entity);

    private static bool CanCoexist(Publication first, Publication second)
    {
        bool hasWriter = !first.ReadOnly || !second.ReadOnly;
        bool excludesWriters = first.ExcludesWriters || second.ExcludesWriters;
        return first.Shared && second.Shared && !(hasWriter && excludesWriters);
    }

    private static bool IsRival(Attachment other, Attachment requester) =>
        other.IsWriter && !(other.Shared && requester.Shared);

    /// <summary>Whether the requester may have reconnected before its server has noticed the interruption.</summary>
    private static bool MayBeLostConnection(Attachment other, Attachment requester) =>
        other.HasSameGuest(requester) && requester.Guest.Remote;

    /// <summary>Whether the requester may have cached what it saw through another attachment.</summary>
    private static bool MayBeSameProgram(Attachment other, Attachment requester) =>
        other.HasSameGuest(requester) && (requester.Guest.Remote || !requester.IsSeparateConnectionFrom(other));

    /// <summary>Whether an NBD client is absent and cannot be writing, as that of a silent server could.</summary>
    private static bool HasLeft(Attachment writer) => writer.IsNbdClient && writer.Unattended && writer.IsSuspended;

    /// <summary>Returns what becomes of another attachment when the requester is granted the lock.</summary>
    private static Attachment GiveWay(Attachment other, Attachment requester, LockIntent intent)
    {
        if (other.IsIncoming)
        {
            // A migrating guest brings the source's cache, which only a new writer makes stale.
            bool isNewWriter = !requester.IsWriter && intent != LockIntent.Borrow;
            return isNewWriter ? Displace(other, requester) : other;
        }

        if (!IsRival(other, requester))
        {
            return other;
        }

        // A job that already owns the lock has a rival only if it has borrowed the lock from that rival.
        bool isBorrowed = intent == LockIntent.Borrow || (requester.RunsJob && requester.IsWriter);
        if (isBorrowed && !other.RunsJob)
        {
            return other.AsSuspended();
        }

        if (MayBeLostConnection(other, requester))
        {
            return other.AsLostConnection();
        }

        return Displace(other, requester);
    }

    /// <summary>Fences a writer or a successor whose place the requester takes.</summary>
    private static Attachment Displace(Attachment other, Attachment requester)
    {
        if (other.MayHaveBecome(requester))
        {
            // The guest has moved, and will never close this record, which must not refuse it after its next restart.
            GuestId withoutOrigin = new(other.Guest) { Origin = "" };
            return new Attachment(other.AsFenced()) { Guest = withoutOrigin };
        }

        return other.AsFenced();
    }

    private static VolumeRefusedException InUse(string message) => new(ErrorCode.VolumeInUse, message);

    private bool IsPublishedTo(string entity) => Publications.Any(publication => publication.Entity == entity);

    private void RequireCompatibleHosts(Publication publication)
    {
        if (Publications.Any(other => other.Entity != publication.Entity && !CanCoexist(publication, other)))
        {
            throw InUse($"cannot publish volume '{path}': {CatalogView.DescribePublications(Publications, path)}");
        }
    }

    /// <summary>Shared writers never displace each other, so those of crashed hosts make room only here.</summary>
    private void EnforceWriterLimit(List<Attachment> granted)
    {
        if (granted.Count(static a => a.IsWriter) <= MaxWriters)
        {
            return;
        }

        int oldestUnattended = granted.FindIndex(static a => a.IsWriter && a.Unattended);
        if (oldestUnattended < 0)
        {
            throw new VolumeRefusedException(
                ErrorCode.LimitExceeded,
                $"volume '{path}' already has the maximum of {MaxWriters} writers"
            );
        }

        granted[oldestUnattended] = granted[oldestUnattended].AsFenced();
    }

    private List<Attachment> ReceiveMigration(Attachment destination, long nowUnixMs)
    {
        // Even a destination that has the lock is checked, because it may be the device of a crashed virtual machine.
        // One that is fenced itself is refused for that reason in the next step.
        if (!destination.Fenced)
        {
            MigrationSource.RequireNoneStale(attachments, destination, path);
        }

        RequireMayLock(destination, LockIntent.Succeed);
        return destination.Shared ? JoinSource(destination, nowUnixMs) : AppointSuccessor(destination, nowUnixMs);
    }

    /// <summary>
    /// The destination of a shared disk becomes a writer at once, so that losing the lock fences both ends.
    /// </summary>
    private List<Attachment> JoinSource(Attachment requester, long nowUnixMs)
    {
        MigrationSource.Require(attachments, requester, path);

        // The request may be a repetition, or another virtual machine may already use the same device.
        if (requester.IsWriter)
        {
            return [.. attachments];
        }

        RequireNoOwner(attachments.FirstOrDefault(a => IsRival(a, requester)));
        return Acquire(requester, LockIntent.IfFree, Attachment.SuspendedGeneration, nowUnixMs);
    }

    /// <summary>A volume has one successor, so that of an earlier, abandoned migration is fenced.</summary>
    private List<Attachment> AppointSuccessor(Attachment requester, long nowUnixMs)
    {
        // A repeated request may arrive after the handover.
        if (requester.Mode != AttachmentMode.Read)
        {
            return [.. attachments];
        }

        ImmutableArray<Attachment> withSource = attachments;
        Attachment source = MigrationSource.Find(attachments, requester, path);
        if (!source.IsWriter)
        {
            RequireNoOwner(attachments.FirstOrDefault(static a => a.IsWriter));

            // The source gets the free lock now, or its first write would fence the successor as any new writer's does.
            RequireNotPublishedToOthers(source, LockIntent.Succeed);
            withSource = attachments.Replace(source, source.AsWriter(Attachment.SuspendedGeneration, nowUnixMs));
        }

        IEnumerable<Attachment> others = withSource
            .Remove(requester)
            .Select(a => a.IsIncoming ? Displace(a, requester) : a);
        return [.. others, new Attachment(requester) { Mode = AttachmentMode.Incoming }];
    }

    /// <summary>A writer only renews its generation, which is never refused.</summary>
    private void RequireMayLock(Attachment requester, LockIntent intent)
    {
        if (requester.IsWriter)
        {
            return;
        }

        RequireNotFenced(requester, intent);
        RequireNotFencedElsewhere(requester);
        RequireNoNewerConnection(requester);
        RequireNotPublishedToOthers(requester, intent);
        RequireRivalsYield(requester, intent);
    }

    private void RequireNotFenced(Attachment requester, LockIntent intent)
    {
        bool hasLostClaim = intent == LockIntent.Claim && !requester.IsIncoming;
        bool isGuestFenced = attachments.Any(a => a.Fenced && MayBeSameProgram(a, requester));
        if (!requester.Fenced && !hasLostClaim && !isGuestFenced)
        {
            return;
        }

        string message =
            "the lock on the volume was taken over or broken after this client opened it; restart this client";
        if (requester.HidesRestarts)
        {
            message += $". If the error persists, stop it, and run 'cairn volume readmit {path}'";
        }

        throw new VolumeRefusedException(ErrorCode.VolumeFenced, message);
    }

    /// <summary>A fenced guest must not pass for a new one by changing its address or its server.</summary>
    private void RequireNotFencedElsewhere(Attachment requester)
    {
        Attachment? fenced = attachments.FirstOrDefault(a => a.Fenced && a.MayHaveBecome(requester));
        bool isGuestWriter = attachments.Any(a => a.IsWriter && a.HasSameGuest(requester));
        if (fenced is null || isGuestWriter)
        {
            return;
        }

        string remedy = requester.HidesRestarts
            ? $"restart it with a new name, as in '{path}:guest=NAME'"
            : "restart it";
        throw new VolumeRefusedException(
            ErrorCode.VolumeFenced,
            $"this client may be '{fenced.Guest.Name}', which has lost the lock on the volume; {remedy}"
        );
    }

    /// <summary>A write that is left on a lost connection must not undo what the guest has written since.</summary>
    private void RequireNoNewerConnection(Attachment requester)
    {
        bool IsNewer(Attachment other) => requester.IsSeparateConnectionFrom(other) && other.Number > requester.Number;

        if (attachments.Any(a => a.IsWriter && MayBeLostConnection(a, requester) && IsNewer(a)))
        {
            throw InUse($"volume {path} is open for writing through a newer connection from the same address");
        }
    }

    /// <summary>Only the hosts to which a volume is published may change its content.</summary>
    private void RequireNotPublishedToOthers(Attachment requester, LockIntent intent)
    {
        if (intent != LockIntent.Borrow && Publications.Any() && !IsPublishedTo(requester.Entity))
        {
            throw InUse($"cannot write to volume '{path}': {CatalogView.DescribePublications(Publications, path)}");
        }
    }

    /// <summary>Requires that the intent and the lock mode allow the requester to displace its rivals.</summary>
    private void RequireRivalsYield(Attachment requester, LockIntent intent)
    {
        Attachment[] rivals = [.. attachments.Where(a => IsRival(a, requester))];
        Attachment[] running = [.. rivals.Where(a => !a.Unattended && !MayBeLostConnection(a, requester))];
        RequireNoRivalInProcess(requester, running);
        switch (intent)
        {
            case LockIntent.TakeOver:
                RequireNoStrictOwner(running, ErrorCode.VolumeInUse);
                break;
            case LockIntent.Claim:
                // The successor waits for the owner of a strict lock to detach, so this refusal is temporary.
                RequireNoStrictOwner(running, ErrorCode.VolumeBusy);
                break;
            case LockIntent.IfFree:
                RequireNoOwner(rivals.FirstOrDefault(static a => !HasLeft(a)));
                break;
            case LockIntent.IfUnused:
                RequireNotOpenForWriting([.. attachments.Where(a => MayWriteSoon(a, requester))]);
                break;
            case LockIntent.Borrow:
                RequireNotOpenForWriting(running);
                break;
        }
    }

    /// <summary>A device asks for the lock when it is attached, but other holders do so at their first write.</summary>
    private static bool MayWriteSoon(Attachment other, Attachment requester)
    {
        if (other.Unattended || other.Fenced || other.HasSameProcess(requester))
        {
            return false;
        }

        return other.IsDevice ? other.Mode != AttachmentMode.Read : other.Writable;
    }

    /// <summary>
    /// A takeover replaces a writer that may have failed. One in the requester's own process is evidently running,
    /// unless both are NBD clients, which are processes of their own.
    /// </summary>
    private void RequireNoRivalInProcess(Attachment requester, Attachment[] running)
    {
        Attachment? rival = running.FirstOrDefault(a =>
            a.HasSameProcess(requester) && !(a.IsNbdClient && requester.IsNbdClient)
        );
        if (rival is null)
        {
            return;
        }

        if (rival.IsDevice)
        {
            throw new VolumeRefusedException(
                ErrorCode.VolumeAttached,
                $"volume {path} is attached to this host; run 'cairn volume detach' first"
            );
        }

        if (rival.IsNbdClient)
        {
            throw InUse($"volume {path} is open for writing by an NBD client on this host; stop that client first");
        }

        throw InUse("this process already has the volume open for writing; reuse that instance or close it first");
    }

    /// <summary>A strict lock can be taken from a job, but not from any other running writer.</summary>
    private void RequireNoStrictOwner(Attachment[] running, ErrorCode code)
    {
        if (isStrict && running.Any(static a => !a.RunsJob))
        {
            throw new VolumeRefusedException(
                code,
                $"volume '{path}' has a strict lock, which is held by {CatalogView.FormatUsers(running)}; "
                    + $"stop that client, or run 'cairn volume break-lock {path}'"
            );
        }
    }

    private void RequireNoOwner(Attachment? owner)
    {
        if (owner is not null)
        {
            string since = Timestamp.FormatUtc(owner.LockedUnixMs);
            throw InUse(
                $"volume {path} is locked by {owner.Entity} on {owner.Client.Host} since {since}; "
                    + $"stop using it on that host, or run 'cairn volume break-lock {path}'"
            );
        }
    }

    private void RequireNotOpenForWriting(Attachment[] users)
    {
        if (users.Length > 0)
        {
            throw InUse(
                $"volume {path} is open for writing on {CatalogView.FormatUsers(users)}; stop its user there. "
                    + $"If that host has failed, wait a minute, or run 'cairn volume break-lock {path}'"
            );
        }
    }
}
