create table orders (item text primary key);
create table shipments (item text);
