using Cairn.Maps.Volumes;
using Cairn.Maps.Wire;
using Cairn.Monitor.State.Attachments;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Tests.Volumes;

public sealed class AttachmentPolicyTests
{
    private const uint OldGeneration = 7;

    private static readonly LockIntent[] Intents =
    [
        LockIntent.TakeOver,
        LockIntent.IfFree,
        LockIntent.IfUnused,
        LockIntent.Borrow,
        LockIntent.Succeed,
        LockIntent.Claim,
    ];

    /// <param name="expected">What becomes of the other holder for each of the intents. A dash is a refusal.</param>
    [Theory]
    [InlineData("", "writer", false, "fenced - - - - -")]
    [InlineData("", "writer", true, "- - - - - -")]
    [InlineData("", "silent writer", true, "fenced - fenced suspended - -")]
    [InlineData("", "job writer", true, "fenced - - - - -")]
    [InlineData("", "silent job writer", false, "fenced - fenced fenced - -")]
    [InlineData("", "nbd writer", false, "fenced - - - kept -")]
    [InlineData("", "silent nbd writer", false, "fenced - fenced suspended - -")]
    [InlineData("", "silent suspended nbd writer", false, "fenced fenced fenced suspended - -")]
    [InlineData("", "device writer", true, "- - - - kept -")]
    [InlineData("", "silent suspended device writer", false, "fenced - fenced suspended - -")]
    [InlineData("", "nbd reader", true, "kept kept - kept - -")]
    [InlineData("", "device reader", true, "kept kept kept kept - -")]
    [InlineData("", "silent nbd incoming", false, "fenced fenced fenced kept - -")]
    [InlineData("", "shared writer", false, "fenced - - - - -")]
    [InlineData("shared", "writer", false, "fenced - - - - -")]
    [InlineData("shared", "shared writer", true, "kept kept - kept - -")]
    [InlineData("fenced", "silent writer", false, "- - - - - -")]
    [InlineData("incoming", "nbd writer", false, "fenced - - - kept fenced")]
    [InlineData("", "same-process writer", false, "- - - - - -")]
    [InlineData("nbd", "same-process device writer", false, "- - - - - -")]
    [InlineData("nbd", "same-process nbd writer", false, "fenced - fenced - kept -")]
    public void Each_intent_displaces_only_certain_holders(
        string requester,
        string other,
        bool isStrict,
        string expected
    )
    {
        Attachment first = Create(requester, number: 1);
        Attachment second = Create(other, number: 2);
        AttachmentPolicy policy = new([first, second], isStrict, "vms/v");

        Assert.Equal(expected, string.Join(' ', Intents.Select(intent => GetOutcome(policy, first, intent))));
    }

    [Fact]
    public void At_the_limit_of_shared_writers_only_a_silent_one_makes_room()
    {
        Attachment requester = Create("shared", number: 1);
        Attachment[] running = [.. Enumerable.Range(3, 63).Select(static i => Create("shared writer", (ulong)i))];
        List<Attachment> Join(string lastWriter)
        {
            AttachmentPolicy policy = new([.. running, Create(lastWriter, number: 2), requester], false, "vms/v");
            return policy.Acquire(requester, LockIntent.TakeOver, OldGeneration + 1, nowUnixMs: 0);
        }

        Assert.Throws<VolumeRefusedException>(() => Join("shared writer"));
        Assert.Equal(2ul, Assert.Single(Join("silent shared writer"), static a => a.Fenced).Number);
    }

    private static string GetOutcome(AttachmentPolicy policy, Attachment requester, LockIntent intent)
    {
        List<Attachment> granted;
        try
        {
            granted = policy.Acquire(requester, intent, OldGeneration + 1, nowUnixMs: 0);
        }
        catch (VolumeRefusedException)
        {
            return "-";
        }

        AttachmentMode mode = intent == LockIntent.Succeed ? AttachmentMode.Incoming : AttachmentMode.Write;
        Assert.Equal(mode, granted.Single(a => a.Number == requester.Number).Mode);
        return granted.Single(a => a.Number != requester.Number) switch
        {
            { Fenced: true, Mode: AttachmentMode.Read } => "fenced",
            { Generation: Attachment.SuspendedGeneration } => "suspended",
            _ => "kept",
        };
    }

    private static Attachment Create(string description, ulong number)
    {
        string[] traits = description.Split(' ');
        Attachment attachment = new()
        {
            Number = number,
            Client = new() { Id = traits.Contains("same-process") ? 1 : number },
            Writable = true,
            Mode = traits.Contains("incoming") ? AttachmentMode.Incoming : AttachmentMode.Read,
            Unattended = traits.Contains("silent"),
            RunsJob = traits.Contains("job"),
            Shared = traits.Contains("shared"),
            Fenced = traits.Contains("fenced"),
        };
        if (traits.Contains("nbd") || traits.Contains("device"))
        {
            GuestKind kind = traits.Contains("nbd") ? GuestKind.Named : GuestKind.Device;
            attachment.Guest = new GuestId { Kind = kind, Name = $"{number}" };
        }

        uint generation = traits.Contains("suspended") ? Attachment.SuspendedGeneration : OldGeneration;
        return traits.Contains("writer") ? attachment.AsWriter(generation, nowUnixMs: 0) : attachment;
    }
}
