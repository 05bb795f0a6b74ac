using Cairn.Maps.Volumes;
using Cairn.Simulation.Checkers;

namespace Cairn.Simulation.Attachments;

/// <summary>
/// Checks what the guests of one disk observe. It knows only their calls and the results, and nothing of locks,
/// handles or pools, so it does not depend on how the product decides who may write.
/// </summary>
/// <remarks>
/// The writes to a block have different tags, so a read shows which of them it has seen. A write has ended once it has
/// been acknowledged or read. A guest is the writer for at most one period, so all of its writes come before those of
/// the next writer, including the ones that were never acknowledged. A restore counts as a guest that writes every
/// block at once, and is the only way in which a tag returns.
/// </remarks>
/// <param name="initialTags">The content of each block before the first write: 0 or <see cref="TemplateTag"/>.</param>
internal sealed class DiskHistory(IReadOnlyList<long> initialTags)
{
    /// <summary>The tag of the blocks that a clone inherits. The tags of writes count up from 1 toward it.</summary>
    public const long TemplateTag = byte.MaxValue;

    private const string OneWriter = "a volume has one writer at a time";
    private const string NoLostWrite = "no acknowledged write is lost";
    private const string NoInventedData = "a read returns what was written";

    private const long LeaseUs = Attachment.LeaseMs * 1000L;

    private readonly List<DiskWrite> _writes = [];

    public List<Violation> Violations { get; } = [];

    public bool HasUnusedTag(int block) => GetNextTag(block) < TemplateTag;

    public DiskWrite BeginWrite(int guest, int block, long nowUs)
    {
        DiskWrite write = new(guest, block, GetNextTag(block), new CallInterval(nowUs));
        _writes.Add(write);
        return write;
    }

    /// <summary>Records a restore, which may take effect at any time within its interval.</summary>
    /// <param name="restorer">The number of the process that begins it.</param>
    /// <param name="tags">The content of its snapshot.</param>
    public void BeginRestore(int restorer, IReadOnlyList<long> tags, CallInterval time)
    {
        for (int block = 0; block < initialTags.Count; block++)
        {
            _writes.Add(new DiskWrite(restorer, block, tags[block], time) { IsRestore = true });
        }
    }

    /// <summary>Forgets a restore that has been canceled, so that it excuses no old content.</summary>
    public void DropRestore(int restorer) => _writes.RemoveAll(w => w.Guest == restorer);

    /// <summary>Records that a write has taken effect, which it must not do after its guest was replaced.</summary>
    public void EndWrite(DiskWrite write, long nowUs)
    {
        if (write.Time.HasEnded)
        {
            return;
        }

        write.Time.EndBy(nowUs);
        DiskWrite? successor = FindWritesOfSuccessors(write.Guest).FirstOrDefault(w => w.Time.Precedes(write.Time));
        if (successor is not null)
        {
            Violations.Add(new Violation(OneWriter, $"{write} took effect after {successor}"));
        }
    }

    /// <summary>Checks a read by a guest. No later read may return anything older.</summary>
    public void CheckRead(int guest, int block, long tag, CallInterval read)
    {
        // For the length of its lease, a replaced writer may answer from memory that an object does not exist.
        bool mayBeCached = tag == initialTags[block] && _writes.Exists(w => w.Guest == guest);
        bool IsHiddenByCache(DiskWrite write) =>
            mayBeCached && MayHaveReplaced(write, guest) && read.StartUs - write.Time.EndUs <= LeaseUs;

        IEnumerable<DiskWrite> visible = FindWritesBefore(block, read).Where(w => !IsHiddenByCache(w));
        CheckBlock($"client.{guest}", block, tag, read, visible);

        // Even if a restore has brought the tag back, the original write has taken effect.
        DiskWrite? seen = _writes.Find(w => w.Block == block && w.Tag == tag && !w.IsRestore);
        if (seen is not null)
        {
            EndWrite(seen, read.EndUs);
        }
    }

    /// <summary>Checks that each block of an image has content that the disk had within the given time.</summary>
    /// <param name="image">The name of the image for messages, such as that of a snapshot.</param>
    public void CheckImage(string image, IReadOnlyList<long> tags, CallInterval taken)
    {
        for (int block = 0; block < initialTags.Count; block++)
        {
            CheckBlock(image, block, tags[block], taken, FindWritesBefore(block, taken));
        }
    }

    /// <param name="visible">The writes to the block that the reader must have seen, or seen overwritten.</param>
    private void CheckBlock(string reader, int block, long tag, CallInterval read, IEnumerable<DiskWrite> visible)
    {
        // These are the writes that the reader may have seen. Null stands for the initial content.
        List<DiskWrite?> sources = [.. _writes.Where(w => w.Block == block && w.Tag == tag && !read.Precedes(w.Time))];
        if (tag == initialTags[block])
        {
            sources.Add(null);
        }

        if (sources.Count == 0)
        {
            Violations.Add(new Violation(NoInventedData, $"{reader} ({read}) has tag {tag} in block {block}"));
            return;
        }

        DiskWrite? FindLost(DiskWrite? seen) => visible.LastOrDefault(write => seen is null || Overwrites(write, seen));

        if (sources.TrueForAll(seen => FindLost(seen) is not null))
        {
            DiskWrite? lost = FindLost(sources[0]);
            Violations.Add(new Violation(NoLostWrite, $"{reader} ({read}) has tag {tag} instead of {lost}"));
        }
    }

    /// <summary>Whether a write is by another guest, which may have become the writer after this one.</summary>
    private bool MayHaveReplaced(DiskWrite write, int guest)
    {
        DiskWrite firstAttempt = _writes.First(w => w.Guest == guest);
        return write.Guest != guest && !FindWritesOfSuccessors(write.Guest).Contains(firstAttempt);
    }

    private bool Overwrites(DiskWrite newer, DiskWrite older) =>
        older.Time.Precedes(newer.Time) || FindWritesOfSuccessors(older.Guest).Contains(newer);

    /// <summary>Finds the writes that other guests began after this one was known to have become the writer.</summary>
    private IEnumerable<DiskWrite> FindWritesOfSuccessors(int guest)
    {
        long wasWriterByUs = _writes.Where(w => w.Guest == guest).Min(static w => w.Time.EndUs);
        return _writes.Where(w => w.Guest != guest && w.Time.StartUs > wasWriterByUs);
    }

    private IEnumerable<DiskWrite> FindWritesBefore(int block, CallInterval read) =>
        _writes.Where(w => w.Block == block && w.Time.Precedes(read));

    private long GetNextTag(int block) => _writes.Count(w => w.Block == block && !w.IsRestore) + 1;
}

/// <summary>A write of one block.</summary>
/// <param name="Guest">The number of the guest's process.</param>
internal sealed record DiskWrite(int Guest, int Block, long Tag, CallInterval Time)
{
    /// <summary>Whether it is a part of a restore.</summary>
    public bool IsRestore { get; init; }

    public override string ToString() =>
        $"client.{Guest}'s {(IsRestore ? "restore" : "write")} of tag {Tag} to block {Block} ({Time})";
}
