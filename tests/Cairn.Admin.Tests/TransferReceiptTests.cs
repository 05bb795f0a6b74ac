using Cairn.Admin.Operations;
using Cairn.Maps.Commands;

namespace Cairn.Admin.Tests;

public sealed class TransferReceiptTests : IDisposable
{
    private readonly string _directory = Directory.CreateTempSubdirectory("cairn-receipts-").FullName;
    private DateTimeOffset _now = DateTimeOffset.UtcNow;

    private string Receipts => Path.Join(_directory, "receipts");

    public void Dispose() => Directory.Delete(_directory, recursive: true);

    [Fact]
    public void A_receipt_is_valid_only_for_its_own_file_and_direction()
    {
        OperationRequest import = new() { Kind = OperationKind.Import, File = Path.Join(_directory, "image.raw") };
        Assert.False(GetReceipt(import).Exists);

        GetReceipt(import).Create();
        Assert.True(GetReceipt(import).Exists);
        Assert.False(GetReceipt(new OperationRequest(import) { File = "/etc/shadow" }).Exists);
        Assert.False(GetReceipt(new OperationRequest(import) { Kind = OperationKind.Export }).Exists);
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
            Assert.False(GetReceipt(forged).Exists);
        }
    }

    [Fact]
    public void A_link_that_appears_at_the_path_invalidates_the_receipt()
    {
        OperationRequest export = BeginExport();
        File.CreateSymbolicLink(export.File, Path.Join(_directory, "victim"));
        Assert.False(GetReceipt(export).Exists);
    }

    [Fact]
    public void A_change_of_the_file_invalidates_the_receipt()
    {
        OperationRequest export = BeginExport();
        File.WriteAllText(export.File, "newer");
        Assert.False(GetReceipt(export).Exists);
    }

    [Fact]
    public void A_transfer_that_has_ended_cannot_be_replayed_after_its_file_has_been_removed()
    {
        OperationRequest export = BeginExport();
        TransferReceipt receipt = GetReceipt(export);
        File.WriteAllText(export.File, "exported");
        receipt.Delete();

        File.Delete(export.File);

        Assert.False(GetReceipt(export).Exists);
    }

    [Fact]
    public void A_receipt_expires()
    {
        OperationRequest export = BeginExport();
        _now += TimeSpan.FromDays(31);
        Assert.False(GetReceipt(export).Exists);
    }

    [Fact]
    public void A_transfer_does_not_fail_if_its_receipt_cannot_be_stored()
    {
        File.WriteAllText(Receipts, "not a directory");
        TransferReceipt receipt = GetReceipt(new OperationRequest { File = Path.Join(_directory, "image.raw") });

        receipt.Create();

        Assert.False(receipt.Exists);
        receipt.Delete();
    }

    private TransferReceipt GetReceipt(OperationRequest request) => new(request, Receipts, _now);

    private OperationRequest BeginExport()
    {
        OperationRequest export = new()
        {
            Kind = OperationKind.Export,
            File = Path.Join(_directory, "image.raw"),
            Volume = new OperationVolume { Pool = 1, Id = "db" },
        };
        GetReceipt(export).Create();
        Assert.True(GetReceipt(export).Exists);
        return export;
    }
}
