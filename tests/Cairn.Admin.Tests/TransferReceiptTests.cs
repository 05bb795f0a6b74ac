using System.Diagnostics;
using Cairn.Admin.Operations;
using Cairn.Maps.Commands;

namespace Cairn.Admin.Tests;

public sealed class TransferReceiptTests : IDisposable
{
    private const ulong Operation = 7;

    private readonly string _directory = Directory.CreateTempSubdirectory("cairn-receipts-").FullName;
    private Guid _cluster = Guid.NewGuid();
    private DateTimeOffset _now = DateTimeOffset.UtcNow;

    private string Receipts => Path.Join(_directory, "receipts");

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [Fact]
    public void A_receipt_is_valid_only_for_its_own_file_and_direction()
    {
        OperationRequest import = new() { Kind = OperationKind.Import, File = Path.Join(_directory, "image.raw") };
        Assert.False(GetReceipt(import).Admits(Operation));

        GetReceipt(import).OnBegun(Operation);
        Assert.True(GetReceipt(import).Admits(Operation));
        Assert.False(GetReceipt(new OperationRequest(import) { File = "/etc/shadow" }).Admits(Operation));
        Assert.False(GetReceipt(new OperationRequest(import) { Kind = OperationKind.Export }).Admits(Operation));
    }

    [Fact]
    public void The_receipt_of_an_export_does_not_admit_other_content()
    {
        OperationRequest export = BeginExport();
        Action<OperationRequest>[] forgeries =
        [
            static request => request.Volume.Pool = 2,
            static request => request.Volume.Id = "other",
            static request => request.Volume.Snapshot = 7,
            static request => request.AddOption("since", "monday"),
        ];

        foreach (Action<OperationRequest> forge in forgeries)
        {
            OperationRequest forged = export.Clone();
            forge(forged);
            Assert.False(GetReceipt(forged).Admits(Operation));
        }
    }

    [Fact]
    public void A_link_that_appears_at_the_path_invalidates_the_receipt()
    {
        OperationRequest export = BeginExport();
        File.CreateSymbolicLink(export.File, Path.Join(_directory, "victim"));
        Assert.False(GetReceipt(export).Admits(Operation));
    }

    [Fact]
    public void A_pipe_that_appears_at_the_path_invalidates_the_receipt()
    {
        OperationRequest export = BeginExport();
        using Process mkfifo = Process.Start("mkfifo", [export.File]);
        mkfifo.WaitForExit();
        Assert.False(GetReceipt(export).Admits(Operation));
    }

    [Fact]
    public void A_receipt_is_valid_only_in_its_own_cluster()
    {
        OperationRequest export = BeginExport();
        _cluster = Guid.NewGuid();
        Assert.False(GetReceipt(export).Admits(Operation));
    }

    [Fact]
    public void A_change_of_the_file_invalidates_the_receipt()
    {
        OperationRequest export = BeginExport();
        File.WriteAllText(export.File, "newer");
        Assert.False(GetReceipt(export).Admits(Operation));
    }

    [Fact]
    public void The_receipt_of_a_canceled_operation_does_not_admit_a_copy_of_its_record()
    {
        OperationRequest export = BeginExport();
        Assert.False(GetReceipt(export).Admits(Operation + 1));
    }

    [Fact]
    public async Task A_receipt_exists_from_before_the_operation_begins_until_the_transfer_has_succeeded()
    {
        OperationRequest export = BeginExport();

        bool existedAtStart = await GetReceipt(export)
            .RunAsync(() => Task.FromResult(GetReceipt(export).Admits(Operation + 1)));

        Assert.True(existedAtStart);
        Assert.Empty(Directory.GetFiles(Receipts));
    }

    [Fact]
    public async Task A_refused_repetition_leaves_the_receipt_of_the_earlier_operation()
    {
        OperationRequest export = BeginExport();

        Task<bool> repetition = GetReceipt(export).RunAsync(() => Task.FromException<bool>(new IOException()));

        await Assert.ThrowsAsync<IOException>(() => repetition);
        Assert.True(GetReceipt(export).Admits(Operation));
        Assert.False(GetReceipt(export).Admits(Operation + 1));
    }

    [Fact]
    public void Only_receipts_are_deleted_when_they_expire()
    {
        BeginExport();
        string other = Path.Join(Receipts, "notes.txt");
        File.WriteAllText(other, "");
        _now += TimeSpan.FromDays(31);

        GetReceipt(new OperationRequest { File = Path.Join(_directory, "next.raw") }).OnBegun(Operation);

        Assert.True(File.Exists(other));
        Assert.Equal(2, Directory.GetFiles(Receipts).Length);
    }

    [Fact]
    public void A_user_without_a_home_directory_gets_no_receipts_in_the_working_directory()
    {
        string relative = Path.GetRelativePath(Environment.CurrentDirectory, Receipts);
        OperationRequest import = new() { File = Path.Join(_directory, "image.raw") };

        new TransferReceipt(import, _cluster, relative, _now).OnBegun(Operation);

        Assert.False(Directory.Exists(Receipts));
    }

    [Fact]
    public void A_receipt_expires()
    {
        OperationRequest export = BeginExport();
        _now += TimeSpan.FromDays(31);
        Assert.False(GetReceipt(export).Admits(Operation));
    }

    [Fact]
    public void A_transfer_does_not_fail_if_its_receipt_cannot_be_stored()
    {
        File.WriteAllText(Receipts, "not a directory");
        TransferReceipt receipt = GetReceipt(new OperationRequest { File = Path.Join(_directory, "image.raw") });

        receipt.OnBegun(Operation);

        Assert.False(receipt.Admits(Operation));
    }

    private TransferReceipt GetReceipt(OperationRequest request) => new(request, _cluster, Receipts, _now);

    private OperationRequest BeginExport()
    {
        OperationRequest export = new()
        {
            Kind = OperationKind.Export,
            File = Path.Join(_directory, "image.raw"),
            Volume = new OperationVolume { Pool = 1, Id = "db" },
        };
        GetReceipt(export).OnBegun(Operation);
        Assert.True(GetReceipt(export).Admits(Operation));
        return export;
    }
}
