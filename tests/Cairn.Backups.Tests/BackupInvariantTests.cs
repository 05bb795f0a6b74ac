using Cairn.Common;

namespace Cairn.Backups.Tests;

/// <summary>A bug must fail its backup before it writes a wrong record. Each test makes one kind of mistake.</summary>
public sealed class BackupInvariantTests
{
    private const string Owner = "00000001-00000000";

    private readonly SegmentMap _map = new(new SegmentIndex());

    [Fact]
    public void A_change_cannot_cover_part_of_a_block() =>
        Assert.Throws<InvariantException>(() => _map.Apply([new VolumeExtent(0, 512, IsData: true)]));

    [Fact]
    public void A_block_cannot_be_stored_in_two_packs()
    {
        _map.Add(CreatePack(number: 0), blocks: [7]);

        Assert.Throws<InvariantException>(() => _map.Add(CreatePack(number: 1), blocks: [7]));
    }

    [Fact]
    public void An_index_that_a_restore_would_reject_is_not_created()
    {
        _map.Add(CreatePack(number: SegmentMap.PacksPerBackup), blocks: [7]);

        Assert.Throws<InvariantException>(_map.ToIndex);
    }

    [Fact]
    public void A_manifest_cannot_list_a_segment_twice()
    {
        SegmentObjects segment = new(Number: 3, Owner, [new SegmentObjects.PackId(Owner, Number: 0)]);

        Assert.Throws<InvariantException>(() => SegmentObjects.Encode([segment, segment]));
    }

    private static SegmentIndex.Types.Pack CreatePack(int number) =>
        new()
        {
            Owner = Owner,
            Number = number,
            Blocks = 1,
        };
}
