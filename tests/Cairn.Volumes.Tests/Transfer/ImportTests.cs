using System.Text;
using Cairn.Volumes.Transfer;

namespace Cairn.Volumes.Tests.Transfer;

public sealed class ImportTests
{
    private const int Size = 2 * ObjectSize;

    [Theory]
    [InlineData(0, Size, ErrorCode.FileTruncated)]
    [InlineData(Size - 1, Size, ErrorCode.FileTruncated)]
    [InlineData(Size + 1, Size, ErrorCode.InvalidArgument)]
    public void A_pipe_with_the_wrong_length_leaves_no_volume(int length, long size, ErrorCode expected) =>
        Simulate(async world =>
        {
            await FailsAsync(
                expected,
                world.Pool.Transfer.ImportAsync(
                    "v",
                    new Pipe(Bytes(1, length)),
                    new VolumeImportOptions { Size = size }
                )
            );
            Assert.Empty(await world.Pool.ListAsync().ToListAsync());
            Assert.All(await world.Pool.Trash.ListAsync(), static v => Assert.True(v.IsBeingDeleted));
        });

    [Fact]
    public void A_diff_from_a_copy_applies_to_the_unnamed_snapshot_that_the_copy_was_made_from() =>
        Simulate(async world =>
        {
            await world.CreateFilledAsync(1, objects: 2);
            long id = (await world.Pool.Snapshots.CreateAsync("v")).Id;
            await FailsAsync(
                ErrorCode.DiffMismatch,
                world.Pool.Transfer.ImportDiffAsync("v", CreateDiff($"snapshot-{id}-0123abcd", "back", Size))
            );

            // This one came from another cluster, with the same ID. Restoring it would pass the check of the base, but
            // corrupt the volume.
            await world.Pool.Transfer.ImportDiffAsync(
                "v",
                CreateDiff(await GetDiffNameAsync(), $"snapshot-{id}", Size)
            );
            await world.Pool.Snapshots.RestoreAsync("v", $"{id}");
            await world.Pool.Transfer.ImportDiffAsync("v", CreateDiff(await GetDiffNameAsync(), "back", Size));
            AssertBytes([.. Bytes(9, Block), .. Bytes(1, Size - Block)], await world.ReadAsync());

            async Task<string?> GetDiffNameAsync()
            {
                MemoryStream diff = new();
                await world.Pool.Transfer.ExportDiffAsync("v", diff, null, $"{id}");
                diff.Position = 0;
                return (await new RbdDiffReader(diff).ReadHeaderAsync(CancellationToken.None)).To;
            }
        });

    [Fact]
    public void An_import_that_was_killed_cannot_be_opened_and_can_be_repeated_at_once() =>
        Simulate(async world =>
        {
            VolumeProcess host = await world.AddHostAsync("killed");
            _ = host.Pool.Transfer.ImportAsync(
                "v",
                new MemoryStream(Bytes(1, Size)),
                progress: world.KillOnProgress(host.Process)
            );
            await world.UntilAsync(() => !host.Process.IsRunning);
            Assert.Equal(VolumeOperation.Import, (await world.Pool.GetAsync("v")).Operation);
            await FailsAsync(ErrorCode.VolumeIncomplete, world.Pool.OpenAsync("v"));

            await world.Pool.Transfer.ImportAsync("v", new MemoryStream([.. new byte[Size - 1], 2]));
            AssertBytes([.. new byte[Size - 1], 2], await world.ReadAsync());
            await FailsAsync(
                ErrorCode.VolumeExists,
                world.Pool.Transfer.ImportAsync("v", new MemoryStream(Bytes(1, Size)))
            );
        });

    [Fact]
    public void The_import_of_a_diff_that_was_killed_cannot_be_opened_and_can_be_repeated_at_once() =>
        Simulate(async world =>
        {
            await world.CreateFilledAsync(1, objects: 2);
            await world.Pool.Snapshots.CreateAsync("v", "mon");
            VolumeProcess host = await world.AddHostAsync("killed");
            _ = host.Pool.Transfer.ImportDiffAsync(
                "v",
                CreateDiff("mon", "tue", Size),
                progress: world.KillOnProgress(host.Process)
            );
            await world.UntilAsync(() => !host.Process.IsRunning);
            await FailsAsync(ErrorCode.VolumeIncomplete, world.Pool.OpenAsync("v"));

            await world.Pool.Transfer.ImportDiffAsync("v", CreateDiff("mon", "tue", Size));
            AssertBytes([.. Bytes(9, Block), .. Bytes(1, Size - Block)], await world.ReadAsync());
            Assert.Equal(["mon", "tue"], (await world.Pool.Snapshots.ListAsync("v")).Select(static s => s.Name));
        });

    [Theory]
    [InlineData("truncated", ErrorCode.FileTruncated)]
    [InlineData("concatenated", ErrorCode.FileCorrupt)]
    [InlineData("beyond the end", ErrorCode.FileCorrupt)]
    [InlineData("other base", ErrorCode.DiffMismatch)]
    [InlineData("full", ErrorCode.DiffMismatch)]
    [InlineData("raw", ErrorCode.WrongFileType)]
    public void A_bad_diff_changes_nothing(string defect, ErrorCode expected) =>
        Simulate(async world =>
        {
            await world.CreateWithSnapshotAsync();
            await world.Pool.Snapshots.CreateAsync("v", "mon");
            byte[] good = CreateDiff("mon", "tue", 2 * Size).ToArray();
            MemoryStream input = defect switch
            {
                "truncated" => new(good[..^1]),
                "concatenated" => new([.. good, .. CreateDiff("tue", "wed", Size).ToArray()]),
                "beyond the end" => CreateDiff("mon", "tue", Block / 2),
                "other base" => CreateDiff("s", "tue", Size),
                "full" => CreateDiff(null, "tue", Size),
                _ => new(Bytes(3, Size)),
            };

            await FailsAsync(expected, world.Pool.Transfer.ImportDiffAsync("v", input));
            Assert.Equal(Bytes(2, Size), await world.ReadAsync());
            Assert.Equal(["s", "mon"], (await world.Pool.Snapshots.ListAsync("v")).Select(static s => s.Name));
        });

    /// <summary>
    /// A guest controls the first bytes of its disk, so they may cause a refusal but never a conversion.
    /// </summary>
    [Theory]
    [InlineData(0, "QFI\u00fb", "qemu-img convert")]
    [InlineData(0, "KDMV", "qemu-img convert")]
    [InlineData(0, "vhdxfile", "qemu-img convert")]
    [InlineData(64, "\u007f\u0010\u00da\u00be", "qemu-img convert")]
    [InlineData(0, "\u001f\u008b\u0008", "gzip -d")]
    [InlineData(0, "\u00fd7zXZ\0", "xz -d")]
    [InlineData(0, "rbd diff v1\ns\0\u0010\0\0\0\0\0\0e", "import-diff")]
    [InlineData(0, "rbd diff v2\n", "rbd export-diff")]
    [InlineData(0, "rbd image v2\n", "--export-format 1")]
    public void A_known_format_is_refused_unless_it_is_declared_raw(int offset, string signature, string advice) =>
        Simulate(async world =>
        {
            byte[] image = Bytes(1, Size);
            Encoding.Latin1.GetBytes(signature).CopyTo(image, offset);
            await FailsAsync(
                ErrorCode.WrongFileType,
                world.Pool.Transfer.ImportAsync("v", new MemoryStream(image)),
                advice,
                "--raw"
            );
            await world.Pool.Transfer.ImportAsync(
                "v",
                new MemoryStream(image),
                new VolumeImportOptions { SkipFormatCheck = true }
            );
            Assert.Equal(image, await world.ReadAsync());
        });

    [Fact]
    public void Diffs_whose_snapshot_names_are_not_allowed_here_still_form_a_chain() =>
        Simulate(async world =>
        {
            string?[] names = [null, "20261226", "a b", "a\tb"];
            for (int i = 1; i < names.Length; i++)
            {
                DiffImportResult result = await world.Pool.Transfer.ImportDiffAsync(
                    "v",
                    CreateDiff(names[i - 1], names[i], Size)
                );
                Assert.Equal(result.Snapshot, result.MappedNames[names[i]!]);
            }

            Assert.Equal(3, (await world.Pool.Snapshots.ListAsync("v")).Count);
            await FailsAsync(
                ErrorCode.SnapshotExists,
                world.Pool.Transfer.ImportDiffAsync("v", CreateDiff("20261226", "a b", Size))
            );
        });

    [Fact]
    public void A_tiny_diff_that_zeroes_an_exbibyte_completes() =>
        Simulate(async world =>
        {
            const long Huge = 1L << 60;
            byte[] diff =
            [
                .. RbdDiff.Encode(new DiffHeader(null, null, Huge)),
                .. RbdDiff.Encode(new DiffRecord(0, Huge, null)),
                RbdDiff.Tag.End,
            ];
            Assert.Equal(Huge, (await world.Pool.Transfer.ImportDiffAsync("v", new MemoryStream(diff))).Volume.Size);
        });

    [Fact]
    public void A_forced_import_of_a_diff_that_does_not_apply_leaves_the_guest_connected() =>
        Simulate(async world =>
        {
            await world.CreateWithSnapshotAsync();
            await using Volume guest = await (await world.AddHostAsync("host1")).Pool.OpenAsync("v");
            await FailsAsync(
                ErrorCode.DiffMismatch,
                world.Pool.Transfer.ImportDiffAsync("v", CreateDiff("s", "t", guest.Size), force: true)
            );
            await WriteAsync(guest, 0, 3);
        });

    [Fact]
    public void A_superseded_import_whose_input_fails_does_not_undo_another_job() =>
        Simulate(async world =>
        {
            await world.CreateWithSnapshotAsync();
            await world.Pool.Snapshots.CreateAsync("v", "mon");
            StalledPipe input = new(CreateDiff("mon", "tue", Size).ToArray()[..^1], world);
            Task import = (await world.AddHostAsync("stalled")).Pool.Transfer.ImportDiffAsync("v", input);
            await world.UntilAsync(() => input.IsStalled);
            await world.Pool.Snapshots.RestoreAsync("v", "mon", force: true);
            VolumeProcess host = await world.AddHostAsync("killed");
            _ = host.Pool.Snapshots.RestoreAsync("v", "s", progress: world.KillOnProgress(host.Process));
            await world.UntilAsync(() => !host.Process.IsRunning);
            await world.DelayAsync(60);

            input.IsStalled = false;
            await FailsAsync(ErrorCode.OperationCanceled, import);
            await FailsAsync(ErrorCode.VolumeRestoring, world.Pool.OpenAsync("v"));
        });

    /// <summary>Creates a diff that fills the first block with nines.</summary>
    internal static MemoryStream CreateDiff(string? from, string? to, long size) =>
        new([
            .. RbdDiff.Encode(new DiffHeader(from, to, size)),
            .. RbdDiff.Encode(new DiffRecord(0, Block, Bytes(9, Block))),
            .. Bytes(9, Block),
            RbdDiff.Tag.End,
        ]);

    /// <summary>Waits at the end of its data until <see cref="IsStalled"/> is cleared.</summary>
    private sealed class StalledPipe(byte[] bytes, SimulatedVolumes world) : MemoryStream(bytes)
    {
        public bool IsStalled { get; set; }

        public override async ValueTask<int> ReadAsync(
            Memory<byte> buffer,
            CancellationToken cancellationToken = default
        )
        {
            IsStalled = Position == Length;
            await world.UntilAsync(() => !IsStalled);
            return Read(buffer.Span);
        }
    }

    private sealed class Pipe(byte[] bytes) : MemoryStream(bytes)
    {
        public override bool CanSeek => false;
    }
}
