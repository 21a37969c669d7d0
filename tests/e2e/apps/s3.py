"""boto3 uses MinIO. Each request's signature covers its host, its path and its headers."""

import io
import os

import boto3
from botocore.config import Config
from harness import CA, HERE, ORIGIN, PORT, get, routed, until

KEY, SECRET = "access-key", "secret-key"
SERVER = ["minio", "server", "--quiet", "--address", f"127.0.0.1:{PORT}", HERE / "buckets"]
VARIABLES = {"MINIO_ROOT_USER": KEY, "MINIO_ROOT_PASSWORD": SECRET, "MINIO_UPDATE": "off", "MINIO_BROWSER": "off"}

with routed(SERVER, **VARIABLES):
    until("MinIO is ready", lambda: get("/minio/health/cluster", has_password=False).status == 200)
    config = Config(signature_version="s3v4", s3={"addressing_style": "path"}, retries={"total_max_attempts": 1})
    session = boto3.Session(aws_access_key_id=KEY, aws_secret_access_key=SECRET, region_name="us-east-1")
    s3 = session.client("s3", endpoint_url=ORIGIN, verify=str(CA), config=config)
    s3.create_bucket(Bucket="files")

    # Above 8 MiB, boto3 uploads parts and downloads ranges in parallel.
    blob, downloaded = os.urandom(20 << 20), io.BytesIO()
    s3.upload_fileobj(io.BytesIO(blob), "files", "large")
    s3.download_fileobj("files", "large", downloaded)
    assert downloaded.getvalue() == blob

    keys = ["a b+c", "100%/ü?#&=", "semi;colon", "%2F"]
    for key in keys:
        s3.put_object(Bucket="files", Key=key, Body=key.encode())
        url = s3.generate_presigned_url("get_object", {"Bucket": "files", "Key": key})
        assert get(url.removeprefix(ORIGIN), has_password=False).body == key.encode(), key
    assert {item["Key"] for item in s3.list_objects_v2(Bucket="files")["Contents"]} == {"large", *keys}
